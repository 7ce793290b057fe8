"""The HTTP server for metrics and the console, with TLS and authorization."""
