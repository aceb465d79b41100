package interruption_test

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/machine/interruption"
)

// Servers of 0.5.0 take these sentences apart.
func TestSentencesKeepTheirForm(t *testing.T) {
	one, five := []string{"a"}, []string{"a", "b", "c", "d", "e"}
	for want, list := range map[string]interruption.List{
		"":                                    interruption.Restart(nil, "why"),
		"restart a, b, c and 2 more: why":     interruption.Restart(five, "why"),
		"stop a, b, c, d, e: why":             interruption.Stop(five, "why"),
		"reload a: why":                       interruption.Reload(one, "why"),
		"mount under a: why":                  interruption.Disturb("mount", one, "why"),
		"mount under what the machine serves": interruption.Disturb("mount", nil, ""),
		"upgrade libc6":                       interruption.Upgrade("upgrade libc6", ""),
		"not known: why":                      interruption.Unknown("why"),
	} {
		if got := list.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestBoundedInterruptionsCanBeSent(t *testing.T) {
	bad := "\xff" + strings.Repeat("ö", 1000)
	list := slices.Repeat(interruption.Disturb(bad, slices.Repeat([]string{bad}, 1000), bad), 3).Bounded(2)
	if data, err := proto.Marshal(list[0]); len(list) != 2 || err != nil || len(data) > 70<<10 {
		t.Errorf("got %d interruptions of %d bytes, %v; want 2 short ones", len(list), len(data), err)
	}
}

func TestRestartOfOneUnitDoesNotHideTheReloadOfAnother(t *testing.T) {
	restarts := interruption.Restart([]string{"log.service"}, "a changes")
	got := interruption.WithReloads(restarts, interruption.Reload([]string{"log.service", "web.service"}, "a changes"))
	if want := "restart log.service: a changes; reload web.service: a changes"; got.String() != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
