"""The former path of ``writing.journal``, by which the pickles of earlier releases refer to its classes."""

import sys

from pycluster.client.patterns.writing import journal

sys.modules[__name__] = journal
