// Package depth decides how many seeds, rounds and cases the tests without a build tag try. They try few by default, because plain
// `go test ./...` allows a package only ten minutes.
package depth

import (
	"os"
	"testing"
)

// Full reports whether tests run at full depth. `make test-long` asks for that with TEST_DEPTH=full. The flag -short overrules it.
func Full() bool {
	return os.Getenv("TEST_DEPTH") == "full" && !testing.Short()
}
