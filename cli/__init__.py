"""The `pycluster` command line. It is the top layer, and may use every other package."""

import os

# This precedes the imports of every entry point, which take most of the startup time.
if os.getpid() == 1:
    from pycluster.runtime.lifecycle.pid_1 import handle_early_sigterm

    handle_early_sigterm()
