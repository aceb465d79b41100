package service

import "time"

const (
	// After maxGuesses restarts in a row of a unit that systemd calls active, the next waits for guessPause.
	maxGuesses = 5
	guessPause = 10 * time.Minute
)

// situation is all that decides what may be done to a unit that should run.
type situation struct {
	// down means that it needs a start, and partsDown that one of its parts does.
	down, partsDown bool
	// serves means that stopping it would interrupt something, and turn that the machine may do so.
	serves, turn bool
	// outdated means that it needs a restart to take a change, and unread that it needs a reload.
	outdated, unread bool
	// suspect means that a reload has failed with one of the files that are in place.
	suspect bool
	// fails means that its start or reload has just failed, or that it is in a crash loop.
	fails bool
	// onTrial means that it served until its files changed a moment ago, and can have the earlier ones back.
	onTrial bool
	// hollow means that its daemon seems gone although systemd calls it active, which is a guess. guesses counts how often in a row,
	// and age is the time since its start.
	hollow  bool
	guesses int
	age     time.Duration
}

// steps is a set of things to do to a unit. They are done in this order, and a failure cancels the rest, except startParts.
type steps uint8

const (
	fallBack steps = 1 << iota
	reload
	start
	restart
	startParts
	// awaitTurn does nothing but ask for a turn, and refrain nothing but report the unit.
	awaitTurn
	refrain
)

func (s steps) has(step steps) bool { return s&step != 0 }

// decide says whether a unit may be started, reloaded or restarted now. One that serves is stopped only in a turn, never on a guess,
// and never into files that it is known to reject. The first case that fits counts:
//
//	the unit                                    steps            why
//	fails with files on trial                   fallBack         neither a crash nor a reboot must meet them
//	is down                                     start            there is nothing to lose, whatever its files
//	serves, is outdated, has no turn            awaitTurn        a reload would give it half of the change
//	serves, is outdated, has suspect files      reload, restart  the reload shows whether it still rejects them
//	is outdated                                 restart          that includes the reload
//	has unread files, and no daemon to read     restart          they may be the cure
//	has unread files                            reload           it is never restarted instead
//	is hollow, and a part serves                refrain          the restart would stop that part
//	is hollow, and restarts have not helped     refrain          it may have no daemon, and its stop may undo its work
//	is hollow                                   restart          systemd starts no unit that it calls active
//
// Parts that are down are started in any case but the first.
func decide(u situation) (todo steps) {
	switch {
	case u.fails && u.onTrial:
		return fallBack
	case u.down:
		todo = start
	case u.outdated && u.serves && !u.turn:
		todo = awaitTurn
	case u.outdated && u.serves && u.unread && u.suspect:
		todo = reload | restart
	case u.outdated, u.unread && !u.serves && (u.fails || u.hollow):
		todo = restart
	case u.unread:
		todo = reload
	case u.hollow && u.serves, u.hollow && u.guesses >= maxGuesses && u.age < guessPause:
		todo = refrain
	case u.hollow:
		todo = restart
	}
	// A start shows only afterwards which parts have not come up.
	if u.partsDown || todo.has(start|restart) {
		todo |= startParts
	}
	return todo
}
