"""The sans-I/O steps that patterns yield, and the drivers that execute them."""
