"""Bus-to-bus connections between hosts: authentication, TLS, and send queues for slow peers."""
