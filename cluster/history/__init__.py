"""The failover history: its records, and how they are committed with their promotions."""
