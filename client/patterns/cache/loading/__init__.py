"""Reading and loading values: lookups, load locks, single flight, refreshes and ``depends`` checks."""
