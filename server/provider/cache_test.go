package provider

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Cache
		fetched := 0
		get := func(enough bool) int {
			v, err := CachedIf(t.Context(), &c, "key", time.Minute, func(int) bool { return enough }, func() (int, error) { fetched++; return fetched, nil })
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
		for n, test := range []struct {
			enough bool
			want   int
		}{{true, 1}, {true, 1}, {false, 2}} {
			if got := get(test.enough); got != test.want {
				t.Errorf("call %d: %d, want %d", n, got, test.want)
			}
		}
		time.Sleep(time.Minute)
		if get(true) != 3 {
			t.Error("what is old was not fetched again")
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

func TestKeyed(t *testing.T) {
	var k Locks
	unlock, err := k.Lock(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := k.Lock(ctx, "a"); err == nil {
		t.Error("two have the lock")
	}
	other, err := k.Lock(t.Context(), "b")
	if err != nil {
		t.Fatal(err)
	}
	other()
	unlock()
	if len(k.held) != 0 {
		t.Errorf("%d locks are left", len(k.held))
	}
}
