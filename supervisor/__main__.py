"""Entry point of `python -m pycluster.supervisor`, which runs the command line."""

import signal

# Until `main` installs its handler, Ctrl-C terminates the process immediately, without a traceback.
if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
    signal.signal(signal.SIGINT, signal.SIG_DFL)

from pycluster.cli.main import main

main()
