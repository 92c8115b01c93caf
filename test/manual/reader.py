"""Print the data of each event in a resumable-bus stream. Usage: reader.py URL"""

import json
import sys
import time
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.request import Request, urlopen


def read_blocks(response):
    """Yield the fields of each complete block. Discard an unfinished block."""
    block = {}
    for line in response:  # A binary stream splits only at "\n".
        if not line.endswith(b"\n"):
            return
        if line == b"\n":
            yield block
            block = {}
        elif not line.startswith(b":"):
            field, _, value = line[:-1].decode().partition(":")
            value = value.removeprefix(" ")
            if field == "data" and "data" in block:
                value = block["data"] + "\n" + value
            block[field] = value


def handle(message):
    """Handle an event or a control frame. Return True if the bus has ended."""
    kind, data = message["type"], message.get("data")
    if "id" in message:
        print(data if isinstance(data, str) else json.dumps(data), flush=True)
    elif kind == "stream_ended":
        return True
    elif kind == "state_resync_required":
        print("Events were missed.", file=sys.stderr)
    elif kind == "stream_error" and data.get("code") in ("gone", "session_taken_over"):
        sys.exit(f"Stream error: {data['code']}")
    elif kind == "stream_error":
        raise ConnectionError("The server reported a temporary error.")
    return False


def follow(url):
    """Read the stream, and reconnect until the server says to stop."""
    cursor, delay = "0", 3.0  # The cursor "0" requests all retained events.
    while True:
        retry_after = 0
        try:
            with urlopen(Request(url, headers={"Last-Event-ID": cursor}), timeout=30) as response:
                if response.status == 204:
                    return
                if response.status != 200:
                    sys.exit(f"HTTP status {response.status}")
                for block in read_blocks(response):
                    cursor = block.get("id") or cursor
                    if block.get("retry", "").isdecimal():
                        delay = int(block["retry"]) / 1000
                    if block.get("data") and handle(json.loads(block["data"])):
                        return
        except HTTPError as error:
            if error.code not in (408, 425, 429) and error.code < 500:
                sys.exit(f"HTTP status {error.code}")
            header = error.headers.get("Retry-After", "")
            retry_after = int(header) if header.isdecimal() else 0
        except BrokenPipeError:
            raise  # The standard output is closed.
        except (OSError, HTTPException):
            pass  # Reconnect after a network error or a timeout.
        time.sleep(max(delay, retry_after))


if __name__ == "__main__":
    sys.stdout.reconfigure(encoding="utf-8", newline="\n")
    follow(sys.argv[1])
