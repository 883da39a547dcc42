/* The fixed texts of HTTP, and the form of server-sent events. */
#include "common/http/http.h"

#include <stdcountof.h>
#include <string.h>

const char *http_status_text(unsigned status)
{
    static const struct {
        unsigned status;
        const char *text;
    } rows[] = {
        {101, "Switching Protocols"},
        {200, "OK"},
        {201, "Created"},
        {202, "Accepted"},
        {204, "No Content"},
        {206, "Partial Content"},
        {301, "Moved Permanently"},
        {302, "Found"},
        {303, "See Other"},
        {304, "Not Modified"},
        {307, "Temporary Redirect"},
        {308, "Permanent Redirect"},
        {400, "Bad Request"},
        {401, "Unauthorized"},
        {403, "Forbidden"},
        {404, "Not Found"},
        {405, "Method Not Allowed"},
        {406, "Not Acceptable"},
        {408, "Request Timeout"},
        {409, "Conflict"},
        {410, "Gone"},
        {412, "Precondition Failed"},
        {413, "Content Too Large"},
        {414, "URI Too Long"},
        {415, "Unsupported Media Type"},
        {416, "Range Not Satisfiable"},
        {417, "Expectation Failed"},
        {421, "Misdirected Request"},
        {422, "Unprocessable Content"},
        {426, "Upgrade Required"},
        {429, "Too Many Requests"},
        {431, "Request Header Fields Too Large"},
        {500, "Internal Server Error"},
        {501, "Not Implemented"},
        {502, "Bad Gateway"},
        {503, "Service Unavailable"},
        {504, "Gateway Timeout"},
        {505, "HTTP Version Not Supported"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        if (rows[i].status == status) {
            return rows[i].text;
        }
    }
    return "";
}

const char *http_cause_name(enum http_cause cause)
{
    static const char *const labels[] = {
#define LABEL_ROW(name, label) label,
        HTTP_CAUSES(LABEL_ROW)
#undef LABEL_ROW
    };
    return labels[cause];
}

static struct status line_put(struct buffer *out, const char *field, const void *value, size_t size)
{
    TRY(buffer_append(out, field, strlen(field)));
    TRY(buffer_append(out, value, size));
    return buffer_put_u8(out, '\n');
}

static struct status event_put(struct buffer *out, const char *id, const char *name,
                               struct bytes data)
{
    if (id != nullptr) {
        TRY(line_put(out, "id: ", id, strcspn(id, "\r\n")));
    }
    if (name != nullptr) {
        TRY(line_put(out, "event: ", name, strcspn(name, "\r\n")));
    }
    /* A reader ends a line at CR, LF or both: none of them may let the data forge a field. */
    size_t from = 0;
    for (size_t i = 0; i < data.size; i++) {
        if (data.data[i] == '\r' || data.data[i] == '\n') {
            TRY(line_put(out, "data: ", data.data + from, i - from));
            i += data.data[i] == '\r' && i + 1 < data.size && data.data[i + 1] == '\n';
            from = i + 1;
        }
    }
    TRY(line_put(out, "data: ", from < data.size ? data.data + from : nullptr, data.size - from));
    return buffer_put_u8(out, '\n');
}

struct status http_event_format(struct buffer *out, const char *id, const char *name,
                                struct bytes data)
{
    size_t before = out->size;
    struct status s = event_put(out, id, name, data);
    if (!status_is_ok(s)) {
        out->size = before;
    }
    return s;
}
