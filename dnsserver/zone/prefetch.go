//go:build amd64 || arm64

package zone

import "unsafe"

// prefetch starts loading the cache line at p without waiting. An ordinary read would stall: the processor runs only a few hundred
// instructions ahead, too few to hide memory latency.
//
//go:noescape
func prefetch(p unsafe.Pointer)
