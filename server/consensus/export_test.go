package consensus

// DuringTerm lets a test decide when a term ends.
var DuringTerm = duringTerm
