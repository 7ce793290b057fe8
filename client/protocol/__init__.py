"""The wire protocol: requests, the command table, and RESP encoding and parsing."""
