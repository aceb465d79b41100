package provider

import (
	"context"
	"fmt"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Checker is implemented by providers that can check in advance whether their cloud account would allow a launch.
type Checker interface {
	// Check returns a finding for each permission, quota and route that machines with the requirements in wish need. It changes
	// nothing, and continues after a failed check. choice is the first choice that Resolve offered, or nil if Resolve failed. The
	// caller itself tests the credentials, List, EnsureNetwork and Resolve.
	Check(ctx context.Context, wish *provisionrv1.Wish, choice *provisionrv1.Choice) []*provisionrv1.ProviderFinding
}

// The topics of findings.
const (
	Account    = "account"
	Permission = "permission"
	Quota      = "quota"
	Route      = "route"
)

// Findings collects the results of a check. No text may contain a secret.
type Findings []*provisionrv1.ProviderFinding

// OK records a check that passed.
func (f *Findings) OK(topic, subject, detail string) {
	f.add(provisionrv1.ProviderFinding_OUTCOME_OK, topic, subject, detail, "")
}

// Missing records something without which the machines cannot work.
func (f *Findings) Missing(topic, subject, detail, remedy string) {
	f.add(provisionrv1.ProviderFinding_OUTCOME_MISSING, topic, subject, detail, remedy)
}

// Warn records a problem that does not affect the checked pool, but could affect other pools.
func (f *Findings) Warn(topic, subject, detail, remedy string) {
	f.add(provisionrv1.ProviderFinding_OUTCOME_WARNING, topic, subject, detail, remedy)
}

// Unknown records why something could not be checked.
func (f *Findings) Unknown(topic, subject, why string) {
	f.add(provisionrv1.ProviderFinding_OUTCOME_UNKNOWN, topic, subject, why, "")
}

// Room records whether a quota has room for the needed amount on top of the used amount. remedy says how to raise the quota.
func (f *Findings) Room(subject string, used, limit, needed int64, remedy string) {
	detail := fmt.Sprintf("%d of %d in use, %d needed", used, limit, needed)
	if used+needed > limit {
		f.Missing(Quota, subject, detail, remedy)
		return
	}
	f.OK(Quota, subject, detail)
}

func (f *Findings) add(outcome provisionrv1.ProviderFinding_Outcome, topic, subject, detail, remedy string) {
	*f = append(*f, &provisionrv1.ProviderFinding{Topic: topic, Subject: subject, Outcome: outcome, Detail: detail, Remedy: remedy})
}
