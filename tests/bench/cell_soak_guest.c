/* A guest with a name of its own, so that those which stay can be counted. */
#include <unistd.h>

int main(int argc, char **)
{
    int result = write(3, "x", 1) == 1 ? 0 : 1;
    if (argc > 1) {
        (void)pause();
    }
    return result;
}
