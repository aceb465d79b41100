package stub

import (
	"container/list"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

const (
	maxCached = 1024
	maxEntry  = 4096
)

// cache is an LRU cache of the servers' latest answers.
type cache struct {
	mu      sync.Mutex
	entries map[string]*list.Element
	order   *list.List
}

type entry struct {
	key    string
	answer []byte
}

func newCache() cache { return cache{entries: map[string]*list.Element{}, order: list.New()} }

// put caches an answer without its EDNS options, which are specific to a client. It skips truncated, malformed and large answers.
func (c *cache) put(key string, answer []byte) {
	const truncated = 0x02
	if len(answer) > maxEntry || answer[2]&truncated != 0 {
		return
	}
	answer = slices.Clone(answer)
	if !zone.CapTTL(answer, staleTTL) {
		return
	}
	if answer = withoutOptions(answer); answer == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil {
		e.Value = entry{key, answer}
		c.order.MoveToFront(e)
		return
	}
	if c.order.Len() >= maxCached {
		oldest := c.order.Back()
		delete(c.entries, oldest.Value.(entry).key)
		c.order.Remove(oldest)
	}
	c.entries[key] = c.order.PushFront(entry{key, answer})
}

// withoutOptions strips the options from a well-formed answer's OPT record (RFC 6891). It returns nil if that is not the last record.
func withoutOptions(answer []byte) []byte {
	const opt = 41
	off := headerSize
	for range binary.BigEndian.Uint16(answer[4:]) {
		off, _ = zone.SkipName(answer, off)
		off += 4
	}
	records := 0
	for at := 6; at < headerSize; at += 2 {
		records += int(binary.BigEndian.Uint16(answer[at:]))
	}
	for i := range records {
		fields, _ := zone.SkipName(answer, off)
		data := fields + 10
		off = data + int(binary.BigEndian.Uint16(answer[fields+8:]))
		switch {
		case binary.BigEndian.Uint16(answer[fields:]) != opt:
		case i < records-1:
			return nil
		default:
			clear(answer[data-2 : data])
			return answer[:data]
		}
	}
	return answer[:off]
}

// get returns the answer, which must not be changed, or nil.
func (c *cache) get(key string) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e == nil {
		return nil
	}
	c.order.MoveToFront(e)
	return e.Value.(entry).answer
}
