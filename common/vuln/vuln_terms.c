#include "common/vuln/vuln_terms.h"

#include "common/utf8.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

const char *vuln_severity_name(uint32_t severity)
{
    static const char *const names[] = {"", "low", "medium", "high", "critical"};
    return severity <= VULN_CRITICAL ? names[severity] : "";
}

enum vuln_severity vuln_severity_parse(const char *text)
{
    for (enum vuln_severity s = VULN_LOW; s <= VULN_CRITICAL; s++) {
        if (strcasecmp(text, vuln_severity_name(s)) == 0) {
            return s;
        }
    }
    return VULN_UNRATED;
}

bool vuln_id_is_valid(const char *id)
{
    const size_t size =
        strspn(id, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.:");
    return size > 0 && size <= VULN_ID_BYTES_MAX && id[size] == '\0';
}

bool vuln_text_is_valid(const char *text)
{
    size_t size = 0;
    while ((unsigned char)text[size] >= ' ' && text[size] != 0x7F) {
        size++;
    }
    return text[size] == '\0' && size <= VULN_TEXT_BYTES_MAX && utf8_is_valid(text, size);
}

bool vuln_alias_next(const char **list, char out[VULN_ID_BYTES_MAX + 1])
{
    const char *word = *list + strspn(*list, " ");
    const size_t size = strcspn(word, " ");
    (void)snprintf(out, VULN_ID_BYTES_MAX + 1, "%.*s", (int)size, word);
    *list = word + size;
    return size > 0;
}
