package prove

const (
	MinSilence = minSilence
	AllPeers   = allPeers
	RingPeers  = ringPeers
)

var ErrSilent, ErrNotNow = errSilent, errNotNow
