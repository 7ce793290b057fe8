"""Pub/sub subscriptions that are restored after a lost connection."""
