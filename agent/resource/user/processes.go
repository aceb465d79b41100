package user

import (
	"slices"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/logins"
	"github.com/provisionr/provisionr/agent/resource/internal/proc"
)

// process is a process of an account.
type process struct {
	pid string
	// unit is its service, or "" for a login or a job of cron.
	unit   string
	gid    int
	groups []int
}

func (p process) hasGroup(gid int) bool { return p.gid == gid || slices.Contains(p.groups, gid) }

// processes returns the processes that run as an account (proc_pid_status(5)). It returns none for root, because root's services do not
// depend on its account settings.
func processes(h *host.Host, u accounts.User) (list []process, err error) {
	if u.UID == 0 {
		return nil, nil
	}
	pids, err := proc.All(h)
	for _, pid := range pids {
		status := proc.StatusOf(h, pid)
		gids := status.IDs("Gid")
		if len(gids) == 0 || !slices.Contains(status.IDs("Uid"), u.UID) {
			continue
		}
		p := process{pid: pid, gid: gids[0], groups: status.IDs("Groups")}
		if !logins.Has(h, pid) {
			p.unit = proc.Unit(h, pid)
		}
		// A container has accounts of its own, whose numbers are the machine's only by chance.
		if inContainer := len(status.IDs("NSpid")) > 1; !inContainer {
			list = append(list, p)
		}
	}
	return list, err
}

// unitsOf returns, sorted, the services that have a process of the account which passes a filter.
func unitsOf(h *host.Host, u accounts.User, wanted func(process) bool) (units []string, err error) {
	list, err := processes(h, u)
	for _, p := range list {
		if p.unit != "" && wanted(p) {
			units = append(units, p.unit)
		}
	}
	slices.Sort(units)
	return slices.Compact(units), err
}

func anyProcess(process) bool { return true }

// lacksOneOf selects the processes that lack one of the groups.
func lacksOneOf(db *accounts.DB, groups []string) func(process) bool {
	return func(p process) bool {
		return slices.ContainsFunc(groups, func(name string) bool {
			g, exists := db.Group(name)
			return !exists || !p.hasGroup(g.GID)
		})
	}
}
