"""Encoding of cached values: serializers, compression and the storage format."""
