package pkg

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/internal/machine/distro"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// recountAfter is the age from which a scrape of the metrics causes a new survey.
	recountAfter = 10 * time.Minute
	// surveyTimeout bounds all commands of a survey.
	surveyTimeout = 2 * time.Minute
)

// Updates reports pending package updates on request. It caches the result, and runs the package manager only if its files have
// changed. It writes no file and fetches no package lists, unless the pool has a package lock (pinned versions). It is safe for
// concurrent use.
type Updates struct {
	host *host.Host
	// busy is held during a survey.
	busy   chan struct{}
	last   atomic.Pointer[survey]
	locked atomic.Bool
}

// A survey is an immutable snapshot of the installed packages, their pending updates, and the processes that run replaced code.
type survey struct {
	at time.Time
	// key identifies the files from which the inventory was made.
	key       string
	inventory *inventory
	restarts  []*agentv1.ReplacedCode
	err       error
	// repositoryError says why a repository could not be read.
	repositoryError string
}

// NewUpdates returns the Updates of a real machine.
func NewUpdates(h *host.Host) *Updates { return &Updates{host: h, busy: make(chan struct{}, 1)} }

// List runs a new survey and returns the updates that q selects. If ctx ends first, the survey continues in the background, so that the
// next call is fast.
func (u *Updates) List(ctx context.Context, distribution string, q *agentv1.ListUpdates) (*agentv1.UpdateList, error) {
	select {
	case u.busy <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case s := <-u.start(ctx, distribution):
		return s.answer(q)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Count returns the totals of a recent survey, without the list of packages, or nil if there is no recent survey. It never blocks, and
// starts a new survey in the background when one is due.
func (u *Updates) Count(ctx context.Context, distribution string) *agentv1.UpdateList {
	s := cmp.Or(u.last.Load(), &survey{})
	if time.Since(s.at) >= recountAfter {
		select {
		case u.busy <- struct{}{}:
			u.start(ctx, distribution)
		default:
		}
	}
	if time.Since(s.at) >= 2*recountAfter {
		return nil
	}
	list, err := s.answer(nil)
	if err != nil {
		return nil
	}
	list.Packages = nil
	return list
}

// start makes a survey in the background, and then releases busy.
func (u *Updates) start(ctx context.Context, distribution string) <-chan *survey {
	done := make(chan *survey, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), surveyTimeout)
		defer cancel()
		s := u.survey(ctx, distribution)
		u.last.Store(s)
		<-u.busy
		done <- s
	}()
	return done
}

func (u *Updates) survey(ctx context.Context, distribution string) *survey {
	s := &survey{at: time.Now()}
	inputs, read := aptInputs, aptInventory
	if distro.UsesDnf(distribution) {
		inputs, read = dnfInputs(), dnfInventory
	} else {
		s.repositoryError = u.checkAptLists(ctx)
	}
	s.key = fingerprint(u.host, inputs)
	last := u.last.Load()
	lastSucceeded := last != nil && last.err == nil && last.inventory.failure == nil
	if lastSucceeded && last.key == s.key {
		s.inventory = last.inventory
	} else {
		if s.inventory, s.err = read(ctx, u.host); s.err != nil {
			return s
		}
		if distribution == distro.Amazon {
			s.inventory.caveat = "Amazon Linux lists only the updates of the version to which its repositories are locked"
		}
	}
	s.restarts, s.err = starts.UnitsWithReplacedCode(ctx, u.host)
	return s
}

func (s *survey) answer(q *agentv1.ListUpdates) (*agentv1.UpdateList, error) {
	if s.err != nil {
		return nil, s.err
	}
	list, err := s.inventory.list(q)
	if err != nil {
		return nil, err
	}
	list.Restarts = s.restarts
	list.Error = cmp.Or(strings.ToValidUTF8(s.repositoryError, "?"), list.Error)
	return list, nil
}
