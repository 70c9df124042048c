"""How this process describes itself to operators who list the holders of a lock."""

import getpass
import json
import os
import socket
import sys

_FIELD_BYTES_MAX = 128  # a node refuses more


def _user() -> str:
    try:
        return getpass.getuser()
    except (ImportError, KeyError, OSError):  # containers often have no name for their user
        return ""


def process_header() -> dict[str, str]:
    """Return the header of a request for a lock. It omits the arguments, which may hold secrets."""
    program = os.path.basename(sys.argv[0]) if sys.argv else ""
    texts = {"user": _user(), "host": socket.gethostname(), "program": program}
    fields = {
        name: text.encode(errors="replace")[:_FIELD_BYTES_MAX].decode(errors="ignore")
        for name, text in texts.items()
    }
    return {"Kvd-Process": json.dumps({**fields, "pid": os.getpid()})}
