"""The lock that a client's ``lock`` method returns. It interoperates with redis-py's locks."""
