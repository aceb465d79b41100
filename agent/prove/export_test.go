package prove

const MinSilence = minSilence

var ErrServerFailure = errServerFailure
