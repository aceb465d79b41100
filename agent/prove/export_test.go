package prove

const MinSilence = minSilence

var ErrSilent, ErrNotNow = errSilent, errNotNow
