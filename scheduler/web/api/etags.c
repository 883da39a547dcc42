#include "scheduler/web/api/etags.h"

#include <string.h>

enum etags_match etags_match(const char *header, const char *index)
{
    if (strcmp(header, "*") == 0) {
        return ETAGS_MATCH;
    }
    enum etags_match best = ETAGS_MALFORMED;
    for (const char *at = header; *(at += strspn(at, ", \t")) != '\0';) {
        bool weak = strncmp(at, "W/", 2) == 0;
        at += weak ? 2 : 0;
        const char *end = *at == '"' ? strchr(++at, '"') : nullptr;
        if (end == nullptr) {
            return ETAGS_MALFORMED;
        }
        bool same = (size_t)(end - at) == strlen(index) && strncmp(at, index, strlen(index)) == 0;
        enum etags_match match = !same ? ETAGS_DIFFER : weak ? ETAGS_MATCH_WEAKLY : ETAGS_MATCH;
        best = match > best ? match : best;
        at = end + 1 + strspn(end + 1, " \t");
        if (*at != ',' && *at != '\0') {
            return ETAGS_MALFORMED;
        }
    }
    return best;
}

bool etags_single(const char *header, char index[ETAG_DIGITS_MAX + 1])
{
    size_t digits = header[0] == '"' ? strspn(header + 1, "0123456789") : 0;
    if (digits == 0 || digits > ETAG_DIGITS_MAX || header[1] == '0' ||
        strcmp(header + 1 + digits, "\"") != 0) {
        return false;
    }
    memcpy(index, header + 1, digits);
    index[digits] = '\0';
    return true;
}
