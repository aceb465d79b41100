package provider

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestCachedIfReloadsUnusableAndExpiredValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Cache
		fetched := 0
		get := func(usable bool) int {
			v, err := CachedIf(t.Context(), &c, "key", time.Minute, func(int) bool { return usable }, func() (int, error) {
				fetched++
				return fetched, nil
			})
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
		for n, test := range []struct {
			usable bool
			want   int
		}{
			{usable: true, want: 1},  // first load
			{usable: true, want: 1},  // cache hit
			{usable: false, want: 2}, // reload
		} {
			if got := get(test.usable); got != test.want {
				t.Errorf("call %d: %d, want %d", n, got, test.want)
			}
		}
		time.Sleep(time.Minute)
		if get(true) != 3 {
			t.Error("the expired value was not reloaded")
		}
	})
}

func TestCachedSharesALoadButNotItsError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Cache
		var callers sync.WaitGroup
		loads := 0
		for range 5 {
			callers.Go(func() {
				_, _ = Cached(t.Context(), &c, "key", time.Minute, func() (int, error) {
					time.Sleep(time.Second)
					if loads++; loads == 1 {
						return 0, io.ErrUnexpectedEOF
					}
					return loads, nil
				})
			})
		}
		callers.Wait()
		if loads != 2 {
			t.Errorf("%d loads, want one that fails and one that succeeds", loads)
		}
	})
}

func TestLocksAreExclusivePerKey(t *testing.T) {
	var locks Locks
	unlock, err := locks.Lock(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := locks.Lock(ctx, "a"); err == nil {
		t.Error("Lock succeeded for a key that is already locked")
	}
	unlockOther, err := locks.Lock(t.Context(), "b")
	if err != nil {
		t.Fatal(err)
	}
	unlockOther()
	unlock()
	if len(locks.held) != 0 {
		t.Errorf("%d locks are left after unlocking, want 0", len(locks.held))
	}
}
