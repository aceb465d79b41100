package service

import "time"

const (
	// A unit whose daemon appears to be gone is restarted at most maxGuesses times in a row. Further restarts wait for guessPause.
	maxGuesses = 5
	guessPause = 10 * time.Minute
)

// situation contains the facts from which decide chooses the actions for a systemd unit that should be running.
type situation struct {
	// down means that the unit needs a start. partsDown means that a unit that it wraps does, as postgresql.service wraps its
	// instances.
	down, partsDown bool
	// serves means that stopping the unit would interrupt a working service, and turn that the machine has permission to do so.
	serves, turn bool
	// outdated means that the unit needs a restart to pick up a change, and needsReload that it needs a reload.
	outdated, needsReload bool
	// suspect means that a reload has failed with one of the files that are in place.
	suspect bool
	// fails means that the unit's start or reload has just failed, or that the unit is in a crash loop.
	fails bool
	// onTrial means that the unit worked until its files changed a moment ago, and that the change can be rolled back.
	onTrial bool
	// daemonGone means that the unit's daemon appears to have exited although systemd reports the unit as active. This is a heuristic.
	// guesses counts how often in a row it has happened, and age is the time since the unit's start.
	daemonGone bool
	guesses    int
	age        time.Duration
}

// steps is a set of things to do to a unit. They are done in this order, and a failure cancels the rest, except startParts.
type steps uint8

const (
	fallBack steps = 1 << iota
	reload
	start
	restart
	startParts
	// awaitTurn only requests permission to interrupt the service. refrain only reports the unit's problem.
	awaitTurn
	refrain
)

func (s steps) has(step steps) bool { return s&step != 0 }

// decide returns the steps to take for a unit. A serving unit is stopped only during the machine's turn, never because of the daemonGone
// heuristic, and never to start it with files that it is known to reject. The first matching row applies:
//
//	condition                            steps            reason
//	fails after a recent change          fallBack         the bad files must be gone before a crash or reboot
//	down                                 start            starting interrupts nothing, whatever the files
//	serving, outdated, no turn           awaitTurn        a reload would apply only half of the change
//	serving, outdated, suspect files     reload, restart  the reload tests whether the files are still rejected
//	outdated                             restart          a restart also loads the reloadOn files
//	needs a reload, but has no daemon    restart          the new files may fix it
//	needs a reload                       reload           if nothing confirms it, the unit is outdated
//	daemon gone, but a part is serving   refrain          a restart would stop that part
//	daemon gone, restarts did not help   refrain          it may never have a daemon, and stopping may undo its work
//	daemon gone                          restart          systemd does not start a unit that it considers active
//
// Except in the first case, the unit's parts (the units that it wraps) are started if they are down.
func decide(u situation) (todo steps) {
	hasNoDaemon := !u.serves && (u.fails || u.daemonGone)
	restartsExhausted := u.guesses >= maxGuesses && u.age < guessPause
	switch {
	case u.fails && u.onTrial:
		return fallBack
	case u.down:
		todo = start
	case u.outdated && u.serves && !u.turn:
		todo = awaitTurn
	case u.outdated && u.serves && u.needsReload && u.suspect:
		todo = reload | restart
	case u.outdated, u.needsReload && hasNoDaemon:
		todo = restart
	case u.needsReload:
		todo = reload
	case u.daemonGone && (u.serves || restartsExhausted):
		todo = refrain
	case u.daemonGone:
		todo = restart
	}
	// A start shows only afterwards which parts have not come up.
	if u.partsDown || todo.has(start|restart) {
		todo |= startParts
	}
	return todo
}
