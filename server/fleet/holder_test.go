package fleet

import (
	"testing"
	"time"
)

type noSessions struct{ Local }

func (noSessions) Sessions() (uint64, []string) { return 0, nil }

func TestAgentIsFoundAfterItLeftASilentServer(t *testing.T) {
	f := &Fleet{config: Config{Self: "s1", Local: noSessions{}}, members: map[string]view{
		"s2": {machines: []string{"m"}, at: time.Unix(1, 0)},
		"s3": {machines: []string{"m"}, at: time.Unix(60, 0)},
	}}
	for range 100 {
		if holder, err := f.holder("m"); holder != "s3" {
			t.Fatalf("the holder is %q, %v", holder, err)
		}
	}
}
