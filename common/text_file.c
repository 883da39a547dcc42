#include "common/text_file.h"

#include <string.h>

enum text_mark text_file_mark(struct bytes file)
{
    if (file.size >= TEXT_MARK_UTF8 && memcmp(file.data, TEXT_UTF8_MARK, TEXT_MARK_UTF8) == 0) {
        return TEXT_MARK_UTF8;
    }
    return file.size >= TEXT_MARK_UTF16 && (memcmp(file.data, "\xFF\xFE", TEXT_MARK_UTF16) == 0 ||
                                            memcmp(file.data, "\xFE\xFF", TEXT_MARK_UTF16) == 0)
               ? TEXT_MARK_UTF16
               : TEXT_MARK_NONE;
}

struct bytes text_file_skip_utf8_mark(struct bytes file)
{
    return text_file_mark(file) == TEXT_MARK_UTF8
               ? bytes_of(file.data + TEXT_MARK_UTF8, file.size - TEXT_MARK_UTF8)
               : file;
}

bool text_file_is_utf16(struct bytes file)
{
    return text_file_mark(file) == TEXT_MARK_UTF16 ||
           (file.size >= 2 && (file.data[0] == 0 || file.data[1] == 0));
}

static struct status character_append(struct buffer *out, uint32_t code)
{
    const size_t more = code < 0x80 ? 0 : code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
    uint8_t bytes[4] = {(uint8_t)((more == 0 ? 0 : 0xFF80U >> more) | code >> (6 * more))};
    for (size_t i = 1; i <= more; i++) {
        bytes[i] = (uint8_t)(0x80 | (code >> (6 * (more - i)) & 0x3F));
    }
    return buffer_append(out, bytes, more + 1);
}

/* high: the index of a unit's more significant byte. */
static struct status utf16_append(struct bytes text, size_t high, struct buffer *out)
{
    uint32_t lead = 0;
    for (size_t at = 0; at + 1 < text.size; at += 2) {
        const uint32_t unit = (uint32_t)text.data[at + high] << 8 | text.data[at + 1 - high];
        if (unit == 0 || (lead != 0) != (unit >> 10 == 0x37)) {
            return status_of(STATUS_INVALID);
        }
        const uint32_t code = lead != 0 ? 0x10000 + ((lead & 0x3FF) << 10 | (unit & 0x3FF)) : unit;
        lead = unit >> 10 == 0x36 ? unit : 0;
        TRY(lead != 0 || (at == 0 && unit == 0xFEFF) ? status_ok() : character_append(out, code));
    }
    return status_of(lead == 0 && text.size % 2 == 0 ? STATUS_OK : STATUS_INVALID);
}

struct status text_file_decode(struct bytes file, struct buffer *out)
{
    if (text_file_is_utf16(file)) {
        const bool big_endian = file.data[0] == 0 || memcmp(file.data, "\xFE\xFF", 2) == 0;
        return utf16_append(file, big_endian ? 0 : 1, out);
    }
    const struct bytes text = text_file_skip_utf8_mark(file);
    return text.size > 0 && memchr(text.data, 0, text.size) != nullptr
               ? status_of(STATUS_INVALID)
               : buffer_append(out, text.data, text.size);
}
