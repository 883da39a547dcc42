#include "scheduler/server/webhook_answer.h"

#include "common/utf8.h"

#include <string.h>

#define CODE_CHARACTERS "abcdefghijklmnopqrstuvwxyz_"
#define WORD_CHARACTERS CODE_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-"

enum {
    CODE_BYTES_MAX = 47,
    URL_WORD_BYTES_MIN = 4, /* Shorter words occur in most URLs by chance. */
    URL_PIECE_BYTES = 8,
};

bool webhook_answer_add(struct webhook_answer *a, struct bytes piece)
{
    for (size_t i = 0; i < piece.size; i++) {
        if (a->size == WEBHOOK_ANSWER_BYTES_MAX) {
            a->is_cut = true;
            return false;
        }
        a->text[a->size++] = piece.data[i] == '\0' ? ' ' : (char)piece.data[i];
    }
    return true;
}

const char *webhook_answer_code(const struct webhook_answer *a, const char *url)
{
    const bool is_code = a->size <= CODE_BYTES_MAX && strspn(a->text, CODE_CHARACTERS) == a->size;
    return is_code && strstr(url, a->text) == nullptr ? a->text : "";
}

static bool is_word_of(const char *url, const char *word, size_t size)
{
    for (const char *at = url; *at != '\0'; at += strcspn(at, WORD_CHARACTERS)) {
        const size_t length = strspn(at, WORD_CHARACTERS);
        if (length == size && memcmp(at, word, size) == 0) {
            return true;
        }
        at += length;
    }
    return false;
}

/* A piece of the URL suffices, since an escape such as %2F adds letters to a word. */
static bool comes_from_url(const char *word, size_t size, const char *url)
{
    for (size_t at = 0; at + URL_PIECE_BYTES <= size; at++) {
        if (memmem(url, strlen(url), word + at, URL_PIECE_BYTES) != nullptr) {
            return true;
        }
    }
    return size >= URL_WORD_BYTES_MIN && is_word_of(url, word, size);
}

static bool is_printable(const char *character, size_t size)
{
    const uint8_t first = (uint8_t)character[0];
    if (size == 1) {
        return first > ' ' && first != 0x7F;
    }
    const bool is_c1_control = size == 2 && first == 0xC2 && (uint8_t)character[1] < 0xA0;
    return size > 0 && !is_c1_control;
}

void webhook_answer_quote(const struct webhook_answer *a, const char *url,
                          char out[WEBHOOK_ANSWER_BYTES_MAX + 1])
{
    size_t used = 0;
    for (const char *at = a->text; *at != '\0';) {
        const size_t word = strspn(at, WORD_CHARACTERS);
        const size_t size = word > 0 ? word : utf8_size(at);
        if (word > 0 && a->is_cut && at[word] == '\0') {
            break; /* Too little of the word may be left to find it in the URL. */
        }
        if (comes_from_url(at, word, url)) {
            out[used++] = '*';
        } else if (word > 0 || is_printable(at, size)) {
            memcpy(out + used, at, size);
            used += size;
        } else if (used > 0 && out[used - 1] != ' ') {
            out[used++] = ' ';
        }
        at += size > 0 ? size : 1;
    }
    if (used > 0 && out[used - 1] == ' ') {
        used--;
    }
    out[used] = '\0';
}
