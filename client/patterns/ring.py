"""The former path of ``spreading.ring``, by which the pickles of earlier releases refer to its classes."""

import sys

from pycluster.client.patterns.spreading import ring

sys.modules[__name__] = ring
