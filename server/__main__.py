"""``python -m pycluster.server``, equivalent to ``pycluster-server``."""

from pycluster.server.main import main

main()
