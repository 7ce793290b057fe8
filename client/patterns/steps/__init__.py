"""The sans-I/O steps that patterns yield, and the sequences of steps that several patterns share."""
