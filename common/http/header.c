#include "common/http/header.h"

#include <string.h>
#include <strings.h>

bool http_list_has(const char *list, const char *word)
{
    size_t size = strlen(word);
    for (; *list != '\0'; list += strspn(list, ", \t")) {
        size_t item = strcspn(list, ", \t");
        if (item == size && strncasecmp(list, word, size) == 0) {
            return true;
        }
        list += item;
    }
    return false;
}
