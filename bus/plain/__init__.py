"""The bus's handling of plain (non-cluster) ports whose shard has no primary on this host."""
