"""Cache keys: names a cached function, encodes its arguments, fills in templates and refuses unsafe keys."""
