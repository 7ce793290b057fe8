"""Small but realistic services that use a cache, about fifty lines each."""
