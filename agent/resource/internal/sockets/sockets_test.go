package sockets

import (
	"fmt"
	"strings"
	"testing"
)

func FuzzParse(f *testing.F) {
	f.Add("0: 00000000:0050 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 4711 1")
	f.Fuzz(func(t *testing.T, line string) {
		if s, ok := parse("tcp", line); ok && !strings.Contains(strings.ToLower(line), fmt.Sprintf("%x", s.Port())) {
			t.Errorf("parsed port %d does not occur in %q", s.Port(), line)
		}
	})
}
