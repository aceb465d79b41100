package service

import "testing"

// everySituation yields all combinations.
func everySituation(yield func(situation) bool) {
	for bits := range 1 << 11 {
		var u situation
		var braked bool
		for i, fact := range []*bool{
			&u.down, &u.partsDown, &u.serves, &u.turn, &u.outdated, &u.unread, &u.suspect, &u.fails, &u.onTrial, &u.hollow, &braked,
		} {
			*fact = bits>>i&1 == 1
		}
		if braked {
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
		blind := u.suspect && u.unread && !todo.has(reload)
		if u.serves && todo.has(restart) && (!u.turn || !u.outdated || blind) {
			t.Errorf("%+v is restarted", u)
		}
	}
}

func TestWhatIsDownIsNeverLeftSo(t *testing.T) {
	for u := range everySituation {
		if todo := decide(u); u.down && !todo.has(start|fallBack) || u.partsDown && !todo.has(startParts|fallBack) {
			t.Errorf("%+v stays down", u)
		}
	}
}

func TestRestartsOnAGuessAreBraked(t *testing.T) {
	for u, want := range map[situation]steps{
		{hollow: true, guesses: maxGuesses - 1}:              restart | startParts,
		{hollow: true, guesses: maxGuesses}:                  refrain,
		{hollow: true, guesses: maxGuesses, age: guessPause}: restart | startParts,
		{hollow: true, guesses: maxGuesses, unread: true}:    restart | startParts,
	} {
		if got := decide(u); got != want {
			t.Errorf("%+v: got %b, want %b", u, got, want)
		}
	}
}
