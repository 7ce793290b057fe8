"""Spreading keys across servers: a consistent hash ring for independent servers, and copies of hot keys."""
