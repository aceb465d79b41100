package dnsserver

import (
	"hash/maphash"
	"net/netip"
	"sync/atomic"
)

// kind is a class of responses with its own rate limit.
type kind uint8

const (
	kindPositive kind = iota
	kindNoData
	kindNameError
	kindError
	// kindSlow is everything that costs more than a look-up.
	kindSlow
)

// permit is the limiter's decision on one response.
type permit uint8

const (
	permitAnswer permit = iota
	// permitSlip allows a minimal response, which is useless for amplification.
	permitSlip
	permitNone
)

const (
	// One in slip responses above the limit is still sent, truncated.
	slip = 2
	// The table is set-associative: lines cache lines of ways entries each.
	ways  = 8
	lines = 4096
)

// An entry packs a source's tag, a second and a count.
const (
	countBits  = 24
	countMax   = 1<<countBits - 1
	secondBits = 16
	secondMask = 1<<secondBits - 1
	tagShift   = countBits + secondBits
)

// limiter implements response rate limiting per source network (IPv4 /24, IPv6 /56) and kind, so that the server cannot flood a spoofed
// address. When the table is full, it keeps the busiest networks. It takes no locks, and tolerates lost updates.
type limiter struct {
	seed  maphash.Seed
	limit uint64
	table [lines][ways]atomic.Uint64
}

// newLimiter returns nil, which means no limit, unless perSecond is positive.
func newLimiter(perSecond int) *limiter {
	if perSecond <= 0 {
		return nil
	}
	return &limiter{seed: maphash.MakeSeed(), limit: uint64(min(perSecond, countMax-1))}
}

// account counts responses of one kind to one source in one second, with a single lookup and a single write of the table entry.
type account struct {
	entry *atomic.Uint64
	// head is the entry without its count. before is the count when the account was opened, and more the count since.
	head, before, more uint64
}

// open returns the account for a second, which may come from any clock that moves forward.
func (l *limiter) open(b bucket, k kind, second uint32) account {
	// Kinds differ in the line and in the tag.
	hash := uint64(b) ^ uint64(k)*0x9e3779b97f4a7c15
	line := &l.table[hash%lines]
	// The tag is never zero, so that an unused entry does not match.
	tag := hash>>tagShift | 1
	a := account{head: tag<<tagShift | uint64(second&secondMask)<<countBits}
	lowest := uint64(1<<64 - 1)
	for i := range line {
		entry := &line[i]
		word := entry.Load()
		if word>>tagShift == tag {
			a.entry, a.before = entry, a.counted(word)
			return a
		}
		// Entries of other seconds are evicted first.
		weight := word & countMax
		if (word^a.head)>>countBits&secondMask != 0 {
			weight = 0
		}
		if weight < lowest {
			lowest, a.entry = weight, entry
		}
	}
	return a
}

// counted returns an entry's count if it belongs to this account, and otherwise 0.
func (a *account) counted(word uint64) uint64 {
	if word>>countBits == a.head>>countBits {
		return word & countMax
	}
	return 0
}

// charge counts a response and decides whether to send it.
func (l *limiter) charge(a *account) permit {
	a.more++
	n := min(a.before+a.more, countMax)
	switch over := n - l.limit; {
	case n <= l.limit:
		return permitAnswer
	case over%slip == 0 && n < countMax:
		return permitSlip
	}
	return permitNone
}

// close adds an open account's count to its entry, on top of what other readers have added meanwhile.
func (a *account) close() {
	if a.entry != nil {
		a.entry.Store(a.head | min(a.counted(a.entry.Load())+a.more, countMax))
		a.entry = nil
	}
}

// Prefix lengths by which sources are grouped.
const (
	network4 = 24
	network6 = 56
)

// networkOf returns the network of a source.
func networkOf(source netip.Addr) netip.Prefix {
	size := network6
	if source.Is4() {
		size = network4
	}
	prefix, _ := source.Prefix(size) // The sizes are right for the families.
	return prefix
}

// bucket is the hash of a source's network.
type bucket uint64

func (l *limiter) bucket(source netip.Addr) bucket {
	if l == nil {
		return 0
	}
	var key [8]byte
	if source.Is4() {
		addr := source.As4()
		copy(key[:network4/8], addr[:])
		key[7] = 4
	} else {
		addr := source.As16()
		copy(key[:network6/8], addr[:])
	}
	return bucket(maphash.Bytes(l.seed, key[:]))
}
