//go:build machine

package backup

import (
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// becomeNew makes it a new machine that is to start from its slot's backup.
func (r *rig) becomeNew() {
	r.replace()
	r.sh("rm data/f")
	r.StartFrom = "db"
	r.units.Set("db.service", host.Unit{Load: "not-found", Active: "inactive"})
}

func (r *rig) isBarred(want bool) {
	r.t.Helper()
	if got := conffile.Exists(r.Host, barFile("db.service")); got != want || want && conffile.Exists(r.Host, restoringFlag) {
		r.t.Errorf("barred: %v, want %v; lifted for this boot: %v", got, want, conffile.Exists(r.Host, restoringFlag))
	}
}

func TestServiceIsBarredUntilTheRepositoryIsKnownToBeEmpty(t *testing.T) {
	r := newRig(t)
	r.becomeNew()
	r.converge([]converge.Resource{barrier{r.Job}})
	r.isBarred(true)
	r.sh("touch repo")
	r.boot()
	r.isBarred(true)
	r.sh("rm repo")
	r.boot()
	r.isBarred(false)
}

func TestBarGoesWithThePoolsBackups(t *testing.T) {
	r := newRig(t)
	r.becomeNew()
	r.converge([]converge.Resource{barrier{r.Job}})
	r.State.Pool.Backups = nil
	r.boot()
	r.isBarred(false)
}

func TestRunningServiceIsNotBarred(t *testing.T) {
	r := newRig(t)
	r.StartFrom = "db"
	r.must(r.origin().Write(lacking))
	r.converge(newSurvey(r.State, r.Host))
	r.isBarred(false)
}
