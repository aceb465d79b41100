package user

import (
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// maxStatus bounds what is read of a file in /proc.
const maxStatus = 64 << 10

// process is a process of an account.
type process struct {
	pid string
	// unit is its service, or "" for a login or a job of cron.
	unit   string
	gid    int
	groups []int
}

func (p process) has(gid int) bool { return p.gid == gid || slices.Contains(p.groups, gid) }

// processes returns those that run as an account (proc_pid_status(5)). Root's services do not read its account, so it has none.
func processes(h *host.Host, u accounts.User) (list []process, err error) {
	if u.UID == 0 {
		return nil, nil
	}
	pids, err := conffile.Dirs(h, "/proc", "[0-9]*")
	for _, pid := range pids {
		status, _ := conffile.Read(h, "/proc/"+pid+"/status", maxStatus) // The process may have exited.
		if gids := ids(status, "Gid"); len(gids) > 0 && slices.Contains(ids(status, "Uid"), u.UID) {
			list = append(list, process{pid, unitOf(h, pid), gids[0], ids(status, "Groups")})
		}
	}
	return list, err
}

func ids(status []byte, field string) (list []int) {
	_, line, _ := strings.Cut(string(status), "\n"+field+":")
	line, _, _ = strings.Cut(line, "\n")
	for word := range strings.FieldsSeq(line) {
		id, _ := strconv.Atoi(word)
		list = append(list, id)
	}
	return list
}

// unitOf returns the service that a process belongs to (cgroups(7)), or "".
func unitOf(h *host.Host, pid string) string {
	groups, _ := conffile.Read(h, "/proc/"+pid+"/cgroup", maxStatus)
	if strings.Contains(string(groups), "/user.slice/") {
		return ""
	}
	for element := range strings.FieldsFuncSeq(string(groups), func(r rune) bool { return r == '/' || r == '\n' }) {
		if name, ok := strings.CutSuffix(element, ".service"); ok && !slices.Contains([]string{"ssh", "sshd", "cron", "crond"}, name) {
			return element
		}
	}
	return ""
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
			return !exists || !p.has(g.GID)
		})
	}
}
