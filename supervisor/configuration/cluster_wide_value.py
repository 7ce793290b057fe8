"""A host's copy of one entry of the cluster map's settings."""

import attrs


@attrs.frozen(kw_only=True)
class ClusterWideValue:
    """The value of a cluster-wide setting, and the cluster map version that set it."""

    value: str = attrs.field(repr=False)
    version: int
