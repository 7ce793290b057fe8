"""The former path of ``locks.locking``, by which the pickles of earlier releases refer to its classes."""

import sys

from pycluster.client.patterns.locks import locking

sys.modules[__name__] = locking
