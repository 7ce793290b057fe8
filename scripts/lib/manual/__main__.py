"""The entry point. ``scripts/docs`` has already validated the one argument."""

import os
import sys

from manual import ManualError, site


def main(argument: str) -> None:
    """Run the action that ``argument`` selects. Any other argument is the address to serve on."""
    if argument in ("--generate", "--check"):
        # The generators import pycluster, which the other actions do not need. They read Python source, so
        # they must not get the classes of the client's native accelerator.
        os.environ["PYCLUSTER_PURE_PYTHON"] = "1"
        from manual import references

        if argument == "--generate":
            references.write()
        else:
            references.check()
            site.build()
        return
    site.fetch_mermaid()
    if argument == "--build":
        site.build()
    else:
        site.serve(argument)


if __name__ == "__main__":
    try:
        main(sys.argv[1])
    except ManualError as exc:
        sys.exit(f"scripts/docs: {exc}")
    except KeyboardInterrupt:
        sys.exit(130)
