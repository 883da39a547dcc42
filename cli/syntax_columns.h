/* The notation of the command table (cli/syntax_rows.c), and the columns that its rows share.
 *
 * Thread: any; no state. */
#ifndef CLI_SYNTAX_COLUMNS_H
#define CLI_SYNTAX_COLUMNS_H

#include "cli/syntax.h"

/* clang-format off */
#define OPTIONS(...) .options = (const struct verb_option[]){__VA_ARGS__, {.name = nullptr}}
#define OPT(n, a, ...) {.name = (n), .arg = (a), .help = __VA_ARGS__}
#define SENT(n, a, ...) {.send = SEND_OR_EMPTY, .name = (n), .arg = (a), .help = __VA_ARGS__}
#define GIVEN(n, a, text) OPT(n, a, text, .send = SEND_IF_GIVEN)
#define EACH(n, a, text) OPT(n, a, text, .send = SEND_EACH)
/* A query that prints one record; a query that prints a table; an action. */
#define SHOW(what) .request.query = (what)
#define LIST(what, empty, ...) SHOW(what), .request.listing.none = (empty),                        \
    .request.listing.columns = (const char *const[]){__VA_ARGS__, nullptr}
#define ACTION(what, said) .request.action = (what), .request.done = (said)

enum {
    JSON = TAKES_OUTPUT,
    ASKS = TAKES_CONTEXT | TAKES_OUTPUT,
    SHOWS = ASKS | TAKES_WATCH,
    LISTS = SHOWS | TAKES_SORT,
    PROMPTS = ASKS | TAKES_YES,
    OF_IDS = QUALIFIED | NO_NAME,
    IMAGES = QUALIFIED | OF_IMAGES,
};

#define PAYLOAD OPT("data", "TEXT", "The payload"),                                                \
    OPT("file", "FILE", "Read the payload from a file; - is stdin")
#define TRACEPARENT OPT("traceparent", "VALUE", "W3C trace context (default: $TRACEPARENT)")
#define SHELL_OPTIONS                                                                              \
    OPT("tty", nullptr, "Use a terminal, even if stdin, stdout or stderr is none"),                \
    OPT("revision", "DIGEST", "Run this revision: the current or the canary revision",             \
        .field = "call-revision"),                                                                 \
    OPT("saved", "NAME", "Start with the files of your saved sandbox"),                            \
    OPT("save-as", "NAME", "Save the files when the shell exits, or the command succeeds"),        \
    OPT("subdirectory", "NAME", "Mount only this subdirectory of the volumes"),                    \
    OPT("timeout", "TIME", "End the instance after this time (default 12h)")
#define SHELL_DETAILS                                                                              \
    "The instance has the function's image, secrets, volumes and GPUs, and serves nobody else. "   \
    "It ends with the command, whose exit code becomes that of skep. With the ID of your open "    \
    "sandbox as NAME, the command runs there, and the sandbox stays open."
#define DEV_RESTART                                                                                \
    OPT("restart", nullptr, "Restart daemons that exit (default: from the first exercise on)")
#define DEV_DATA OPT("data", "DIR", "Data directory (default ~/.local/state/skep/dev)")
#define UNSEEN                                                                                     \
    SENT("unseen", nullptr, "Accept an unknown name that resembles a known name",                  \
         .flag_value = "true")
#define BACKUP_CA OPT("ca", "FILE", "CA certificate for the signature (default: the context's)")
#define BACKUP_KEY OPT("cluster-key", "KEY",                                                       \
    "Decryption key: a file, file:PATH, credential:NAME or pkcs11:URI")
#define BUCKET OPT("credentials", "FILE", "The bucket's keys, in the format of AWS; - is stdin"),  \
    OPT("instance-role", nullptr, "Use the EC2 instance's role instead of --credentials"),         \
    OPT("endpoint", "URL", "S3 endpoint (default: AWS)"),                                          \
    OPT("endpoint-ca", "FILE", "CA certificate of the endpoint"),                                  \
    OPT("region", "NAME", "S3 region (default us-east-1)")
#define PARTIAL OPT("partial", nullptr, "Restore without the backup's damaged or missing objects")
#define BACKUP_FROM BUCKET, OPT("cluster", "NAME", "Whose latest backup (default: the context's)")
#define BACKUPS "BACKUP is a file, a listed name, latest, or s3://BUCKET/PREFIX[/NAME]."
#define ON_NODE OPTIONS(OPT("node", "NAME", "Only on this node", .send = SEND_IF_GIVEN)),          \
    .request.timeout_ms = CORE_SNAPSHOT_ORDER_MS + 10000 /* The leader answers for silent nodes. */
/* The leader may wait 30 s for copies of the data, and then 60 s for another change. */
#define MEMBER_CHANGE .request.timeout_ms = 100 * 1000
#define OF_NODE OPTIONS(OPT("node", "NAME", "Only on this node")), .run = verb_snapshot_query
#define ARCHIVE_URL                                                                                \
    OPT("archive-url", "URL", "Archive to install; after a final /, that of the cluster's build"), \
    OPT("archive-sha256", "HEX", "Its checksum (default: from URL.sha256, only with https)")
#define OVER_SSH OPT("archive", "FILE", "Archive to install (default: that of this program)"),     \
    OPT("packages", "DIR", "Install the Debian packages in this directory instead"),               \
    OPT("user", "USER", "ssh user of the hosts that name none"),                                   \
    OPT("plan", nullptr, "Check the hosts and print what would be done")
#define WITH_INTERNAL                                                                              \
    OPTIONS(OPT("all", nullptr, "Also list Skep's own functions, such as builders"))
#define LOG_OPTIONS                                                                                \
    OPT("follow", nullptr, "Keep printing new lines, also of new instances",                       \
        .letter = 'f'),                                                                            \
    OPT("lines", "N", "Print only the last N lines", .letter = 'n'),                               \
    OPT("grep", "TEXT", "Search all retained lines for this text, in any case"),                   \
    OPT("tail", "BYTES", "Bytes per instance (default 64 KiB; all with --since or --lines)"),      \
    OPT("since", "WHEN", "Only lines since a date, or a time ago such as 10m"),                    \
    OPT("times", nullptr, "Prefix each line with its timestamp")
#define IDS "With - as the ID, the IDs are read from stdin."
#define WHOLE_BACKLOG OPT("all", nullptr, "With --function: do not stop after 1,000")
/* clang-format on */

#endif
