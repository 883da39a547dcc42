"""The limits of the API, and the times that several modules share."""

PAYLOAD_BYTES_MAX = 4 << 20  # also of a part
BATCH_ITEMS_MAX = 256
INLINE_BYTES_MAX = 16 << 10  # a larger output takes space in the payload stores
ITEMS_TYPE = "application/skep-items"
EXEC_DATA_BYTES = 512 << 10  # of a file or of input, in one request; proxies allow 1 MiB by default
BODY_BYTES_MAX = 1 << 30  # of an answer
CONNECT_S = 10.0
QUIET_S = 4.0  # After this silence, a request checks whether its gateway is still there.
ANSWER_S = 30.0  # beyond the time that a request asks the server to wait
GRACE_S = 1.0  # the silence that ends a request once the caller's timeout has passed
LONG_WAIT_S = 20.0
FIRST_WAIT_S = 3.0  # Waits double from here, since the reason for a wait arrives at its end.
SHORT_WAIT_S = 0.05
TURN_S = 0.25  # for the ends of some invocations, while others are not asked for
TIMER_S_MAX = 2_000_000  # poll() takes 31 bits of milliseconds
