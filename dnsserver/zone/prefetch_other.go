//go:build !amd64 && !arm64

package zone

import "unsafe"

// prefetch is only an optimization, and does nothing on this architecture.
func prefetch(unsafe.Pointer) {}
