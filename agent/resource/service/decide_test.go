package service

import "testing"

// everySituation yields every combination of the inputs of decide, which chooses the steps to take for a systemd unit. Among the
// inputs, serves means that the unit is working, turn that the machine may interrupt it, outdated that it needs a restart to pick up a
// change, and suspect that a reload has failed with its current files.
func everySituation(yield func(situation) bool) {
	for bits := range 1 << 11 {
		var u situation
		var restartsExhausted bool
		for i, fact := range []*bool{
			&u.down, &u.partsDown, &u.serves, &u.turn, &u.outdated, &u.needsReload, &u.suspect, &u.fails, &u.onTrial, &u.daemonGone,
			&restartsExhausted,
		} {
			*fact = bits>>i&1 == 1
		}
		if restartsExhausted {
			u.guesses = maxGuesses
		}
		if !yield(u) {
			return
		}
	}
}

// Safeguard: A working service is restarted only for a change, and only in a turn.
func TestWhatServesIsRestartedOnlyForAChangeInATurn(t *testing.T) {
	for u := range everySituation {
		todo := decide(u)
		untestedSuspectFiles := u.suspect && u.needsReload && !todo.has(reload)
		if u.serves && todo.has(restart) && (!u.turn || !u.outdated || untestedSuspectFiles) {
			t.Errorf("%+v is restarted", u)
		}
	}
}

func TestDownUnitsAreAlwaysStartedOrRolledBack(t *testing.T) {
	for u := range everySituation {
		if todo := decide(u); u.down && !todo.has(start|fallBack) || u.partsDown && !todo.has(startParts|fallBack) {
			t.Errorf("%+v stays down", u)
		}
	}
}

// If a unit is active but its daemon seems to be gone, it is restarted up to maxGuesses times in a row. After that it is left alone
// (refrain) until guessPause has passed or its files change.
func TestRestartsForAMissingDaemonBackOff(t *testing.T) {
	for u, want := range map[situation]steps{
		{daemonGone: true, guesses: maxGuesses - 1}:                restart | startParts,
		{daemonGone: true, guesses: maxGuesses}:                    refrain,
		{daemonGone: true, guesses: maxGuesses, age: guessPause}:   restart | startParts,
		{daemonGone: true, guesses: maxGuesses, needsReload: true}: restart | startParts,
	} {
		if got := decide(u); got != want {
			t.Errorf("%+v: got %b, want %b", u, got, want)
		}
	}
}
