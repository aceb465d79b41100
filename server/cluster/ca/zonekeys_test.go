package ca

import (
	"fmt"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// Evicting a member re-encrypts all DNSSEC keys with a new data key. Wherever the eviction is interrupted, the remaining member can
// decrypt every key. Once it is completed, the evicted member can decrypt none.
func TestEvictSealsZoneKeysAnew(t *testing.T) {
	const keys = zoneKeysPerCommand + 1
	// count is the number of commands of an eviction, which is known after the first iteration. done of them are applied before the
	// interruption.
	count := 1
	for done := 0; done <= count; done++ {
		c, _ := newCluster(t)
		c.join(t, "b")
		for i := range keys {
			name := fmt.Sprintf("z%d.internal/%d", i, i)
			k := &provisionrv1.ZoneKey{Metadata: &provisionrv1.Metadata{Name: name}, State: "active"}
			var err error
			if k.Ciphertext, k.KeyVersion, err = c.cas["a"].SealZoneKey(name, []byte(name)); err != nil {
				t.Fatal(err)
			}
			c.zoneKeys[name] = k
		}
		evictedRing, _, err := c.cas["b"].open(c.fakeRecords)
		if err != nil {
			t.Fatal(err)
		}
		commands := must[[]*raftlogv1.Command](t)(c.cas["a"].Evict("b"))
		count = len(commands)
		c.apply(t, commands[:done]...)
		checkAllDecrypt := func() {
			t.Helper()
			for name, k := range c.zoneKeys {
				if got, err := c.cas["a"].OpenZoneKey(k); err != nil || string(got) != name {
					t.Fatalf("after %d commands: key %s: %v", done, name, err)
				}
			}
		}
		checkAllDecrypt()
		c.apply(t, must[[]*raftlogv1.Command](t)(c.cas["a"].Evict("b"))...)
		checkAllDecrypt()
		for name, k := range c.zoneKeys {
			if k.KeyVersion != c.sealed.Newest || c.sealed.Oldest != c.sealed.Newest || k.State != "active" {
				t.Fatalf("key %s is of data key %d, the ring has %d to %d", name, k.KeyVersion, c.sealed.Oldest, c.sealed.Newest)
			}
			if _, err := evictedRing.Open(purposeZoneKey(name), k.Ciphertext); !errs.Is(err, errs.Internal) {
				t.Fatalf("the data keys that the removed member had open key %s: %v, want Internal", name, err)
			}
		}
	}
	if count < 4 {
		t.Errorf("got %d commands, want at least 4, because %d keys must be split over several", count, keys)
	}
}

func TestZoneKeyIsBoundToItsName(t *testing.T) {
	c, _ := newCluster(t)
	sealed, _, err := c.cas["a"].SealZoneKey("a.internal/1", []byte("private"))
	if err != nil {
		t.Fatal(err)
	}
	other := &provisionrv1.ZoneKey{Metadata: &provisionrv1.Metadata{Name: "b.internal/1"}, Ciphertext: sealed}
	if _, err := c.cas["a"].OpenZoneKey(other); !errs.Is(err, errs.Internal) {
		t.Errorf("opened as another zone's: %v, want Internal", err)
	}
	if _, err := c.cas["a"].OpenZoneKey(nil); !errs.Is(err, errs.NotFound) {
		t.Errorf("no key: %v, want NotFound", err)
	}
}
