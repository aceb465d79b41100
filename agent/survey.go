package agent

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// surveyInterval is the least time between two surveys of a machine on which the agent changes nothing. A server asks for a new survey
// before it warns of a difference, so an old one can only delay a warning.
const surveyInterval = 15 * time.Minute

// takeSurvey surveys the machine's accounts, ports and units, and reports the digest if it has changed.
func (a *Agent) takeSurvey(ctx context.Context) (*agentv1.Survey, error) {
	surveyor := a.config.Parts.Surveyor
	if surveyor == nil {
		return nil, errs.New(errs.Unsupported, "a simulated machine has no accounts, ports or units")
	}
	before := surveyor.Digest()
	items, err := surveyor.Take(ctx)
	if surveyor.Digest() != before {
		a.reportFacts(false)
	}
	return &agentv1.Survey{Items: items}, err
}

// surveyWhenDue returns the function for [proofScheduler.observed]. It takes a survey if an operator asked for the round, if the machine
// has settled after a change, or if the last survey is old. Surveys in the middle of a change would only fill the servers' log.
func (a *Agent) surveyWhenDue() func(ctx context.Context, at settleSnapshot, requested bool) {
	var last settleSnapshot
	var taken time.Time
	return func(ctx context.Context, at settleSnapshot, requested bool) {
		settled, outdated := at.hash != "", at != last || time.Since(taken) >= surveyInterval
		if due := requested || settled && outdated; !due {
			return
		}
		last, taken = at, time.Now()
		if _, err := a.takeSurvey(ctx); err != nil {
			a.config.Logger.Warn("cannot survey the machine", "error", err)
		}
	}
}
