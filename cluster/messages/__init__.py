"""The messages exchanged between buses, nodes, the supervisor and the command line.

Each message is an immutable attrs class that is encoded as a CBOR map. Hosts of two consecutive releases must
interoperate, so a new field needs a default and receivers ignore unknown fields.
"""
