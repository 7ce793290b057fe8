"""``python -m pycluster.server``, equivalent to ``pycluster-server``."""

from pycluster.cli.redis_server.main import main

main()
