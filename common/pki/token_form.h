/* The form of an API token: a prefix and hexadecimal digits.
 *
 * Thread: any; no state. */
#ifndef COMMON_PKI_TOKEN_FORM_H
#define COMMON_PKI_TOKEN_FORM_H

#include <string.h>

#define TOKEN_PREFIX "skep_"
/* The beginnings of the other credentials that people copy. Base64url follows them. */
#define INVITATION_PREFIX "skepinv_"
#define JOIN_TOKEN_V1_PREFIX "skep-join-v1."

enum { TOKEN_DIGITS = 64, TOKEN_STRING_BYTES = sizeof TOKEN_PREFIX + TOKEN_DIGITS };

/* Returns the first token in the text; NULL: it has none. */
static inline const char *token_form_find(const char *text)
{
    const char *at = strstr(text, TOKEN_PREFIX);
    while (at != nullptr && strspn(at + strlen(TOKEN_PREFIX), "0123456789abcdef") != TOKEN_DIGITS) {
        at = strstr(at + 1, TOKEN_PREFIX);
    }
    return at;
}

/* Whether the text is a token and nothing else. */
static inline bool token_form_matches(const char *text)
{
    return strlen(text) == TOKEN_STRING_BYTES - 1 && token_form_find(text) != nullptr;
}

#endif
