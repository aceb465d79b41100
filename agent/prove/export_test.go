package prove

const MinSilence = minSilence

var ErrSilent, ErrServerFailure = errSilent, errServerFailure
