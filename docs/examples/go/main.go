// Counts the words of its input. The process stays, and libskep_runner calls handle for each invocation.
package main

/*
#cgo LDFLAGS: -lskep_runner -lpthread
#include <skep_runner.h>
#include <stdlib.h>

extern int handle(struct skep_call *call);
extern int restored(uint8_t *entropy, uint64_t unix_us, void *context);

// Go cannot call variadic C functions.
static inline int fail_with(struct skep_call *call, const char *text)
{
    return skep_fail(call, "%s", text);
}
*/
import "C"

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"unsafe"
)

// answer is the function. It runs on as many concurrent threads as scaling.concurrency says, and must not keep its input.
func answer(input []byte) ([]byte, error) {
	words := len(bytes.Fields(input))
	if words == 0 {
		return nil, errors.New("no words in the input")
	}
	return fmt.Appendf(nil, "%d words\n", words), nil
}

//export handle
func handle(call *C.struct_skep_call) C.int {
	output, err := answer(unsafe.Slice((*byte)(call.input), call.input_size))
	if err != nil {
		text := C.CString(err.Error())
		defer C.free(unsafe.Pointer(text))
		return C.fail_with(call, text)
	}
	if len(output) == 0 {
		return 0
	}
	return C.skep_write(call, unsafe.Pointer(&output[0]), C.size_t(len(output)))
}

// restored runs in each instance that starts from the snapshot. Go cannot reseed math/rand, so use crypto/rand, or seed a generator here.
//
//export restored
func restored(entropy *C.uint8_t, unixMicros C.uint64_t, context unsafe.Pointer) C.int {
	return 0
}

func main() {
	runner := C.struct_skep_runner{handler: (*C.skep_handler)(C.handle), restored: (*C.skep_restored)(C.restored)}
	os.Exit(int(C.skep_run(&runner)))
}
