"""The proxy process, which serves a whole cluster, or a plain port, as one standalone server."""
