#include "common/formats/yaml_write.h"

#include <ctype.h>
#include <string.h>

struct status yaml_write_scalar(struct buffer *out, const char *text)
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/%";
    if ((isalnum((unsigned char)text[0]) || text[0] == '/') && text[strspn(text, plain)] == '\0' &&
        strcasecmp(text, "null") != 0) {
        return buffer_append(out, text, strlen(text));
    }
    TRY(buffer_append(out, "\"", 1));
    for (const char *at = text; *at != '\0'; at++) {
        const unsigned char c = (unsigned char)*at;
        TRY(c < ' ' || c == 0x7F
                ? buffer_printf(out, "\\x%02x", c)
                : buffer_printf(out, "%s%c", c == '"' || c == '\\' ? "\\" : "", c));
    }
    return buffer_append(out, "\"", 1);
}

/* Documents are at most YAMLDOC_DEPTH_MAX deep. */
/* NOLINTBEGIN(misc-no-recursion) */
static struct status child_write(struct buffer *out, size_t *count, const struct yamlnode *base,
                                 const struct yamlnode *n)
{
    TRY((*count)++ > 0 ? buffer_printf(out, ", ") : status_ok());
    if (n->key != nullptr) {
        TRY(yaml_write_scalar(out, n->key));
        TRY(buffer_printf(out, ": "));
    }
    return yaml_write_merged(out, base, n);
}

struct status yaml_write_merged(struct buffer *out, const struct yamlnode *base,
                                const struct yamlnode *value)
{
    if (value->kind == YAMLNODE_SCALAR) {
        return value->empty ? buffer_printf(out, "null") : yaml_write_scalar(out, value->text);
    }
    const bool is_map = value->kind == YAMLNODE_MAP;
    size_t count = 0;
    TRY(buffer_printf(out, is_map ? "{" : "["));
    for (const struct yamlnode *n =
             is_map && base != nullptr && base->kind == YAMLNODE_MAP ? base->first : nullptr;
         n != nullptr; n = n->next) {
        TRY(yamlnode_child(value, n->key) == nullptr ? child_write(out, &count, nullptr, n)
                                                     : status_ok());
    }
    for (const struct yamlnode *n = value->first; n != nullptr; n = n->next) {
        TRY(child_write(out, &count, is_map ? yamlnode_child(base, n->key) : nullptr, n));
    }
    return buffer_printf(out, is_map ? "}" : "]");
}
/* NOLINTEND(misc-no-recursion) */
