"""Entry point for ``python -m pycluster.bench.clients``."""

from pycluster.bench.clients.command import main

if __name__ == "__main__":
    main()
