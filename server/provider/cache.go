package provider

import (
	"context"
	"sync"
	"time"
)

// cacheLimit bounds a Cache, which drops all entries when it is full. A cluster's pools need far fewer.
const cacheLimit = 1024

// Cache holds API results that rarely change, such as images and machine types. The zero value is ready for use.
type Cache struct {
	loading Locks

	mu      sync.Mutex
	entries map[string]cacheEntry
}

type cacheEntry struct {
	value   any
	expires time.Time
}

// Cached returns the key's value, calling load if it is missing or older than ttl. Concurrent callers share one load, and must not
// modify the value. Errors are not cached.
func Cached[T any](ctx context.Context, c *Cache, key string, ttl time.Duration, load func() (T, error)) (T, error) {
	return CachedIf(ctx, c, key, ttl, func(T) bool { return true }, load)
}

// CachedIf is like [Cached], but also reloads a value that usable rejects, such as a list that lacks a name that may be new.
func CachedIf[T any](
	ctx context.Context, c *Cache, key string, ttl time.Duration, usable func(T) bool, load func() (T, error),
) (value T, err error) {
	unlock, err := c.loading.Lock(ctx, key)
	if err != nil {
		return value, err
	}
	defer unlock()
	c.mu.Lock()
	e := c.entries[key]
	c.mu.Unlock()
	if cached, ok := e.value.(T); ok && time.Now().Before(e.expires) && usable(cached) {
		return cached, nil
	}
	if value, err = load(); err != nil {
		return value, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil || len(c.entries) >= cacheLimit {
		c.entries = map[string]cacheEntry{}
	}
	c.entries[key] = cacheEntry{value, time.Now().Add(ttl)}
	return value, nil
}

// Clear drops all entries. Call it after a change that may have made some entries stale.
func (c *Cache) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = nil
}
