package effect

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	limitsFile = "/etc/security/limits.conf"
	limitsDir  = "/etc/security/limits.d"
	unlimited  = math.MaxUint64
	// maxProcesses bounds the processes of a service that are examined.
	maxProcesses = 32
)

// limitItems maps the items of limits.conf(5) to their lines in /proc/PID/limits, and to the factor between the two.
var limitItems = map[string]struct {
	line   string
	factor uint64
}{
	"nofile": {"Max open files", 1}, "nproc": {"Max processes", 1}, "memlock": {"Max locked memory", 1 << 10},
	"stack": {"Max stack size", 1 << 10}, "core": {"Max core file size", 1 << 10}, "as": {"Max address space", 1 << 10},
}

// A limit is a line of limits.conf(5) that sets a soft limit, which is the one in force.
type limit struct {
	account, item string
	value         uint64
}

func parseLimits(text string) (limits []limit) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		if f := strings.Fields(line); len(f) == 4 && f[1] != "hard" && limitItems[f[2]].line != "" {
			limits = append(limits, limit{f[0], f[2], limitValue(f[3])})
		}
	}
	return limits
}

func limitValue(text string) uint64 {
	if slices.Contains([]string{"unlimited", "infinity", "-1"}, text) {
		return unlimited
	}
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}

// checkLimits checks that the logins and the services of an account get the limits that a file gives it.
func (e *examiner) checkLimits(ctx context.Context, f *agentv1.File) {
	db, err := accounts.NewReader(e.Host).Load()
	if err != nil {
		e.err = err
		return
	}
	for _, l := range parseLimits(e.managedText(f)) {
		most := limitValue(strings.TrimSpace(e.read("/proc/sys/fs/nr_open")))
		switch winner := e.overridingFile(f.Path, l); {
		case e.isListed(winner):
			// The pool overrides its own file.
		case winner != "":
			e.add("remove that line", "%s overrides the limit %s of %s", winner, l.item, l.account)
		// PAM turns "unlimited" into the most that the kernel allows.
		case l.item == "nofile" && most > 0 && l.value > most && l.value != unlimited:
			e.add("lower it, or raise fs.nr_open", "logins of %s cannot get the limit nofile %d, because the kernel allows %d", l.account, l.value, most)
		default:
			if u, ok := db.User(l.account); ok && u.UID != 0 {
				e.checkServiceLimit(ctx, l, u.UID)
			}
		}
	}
}

// overridingFile returns the file that PAM reads after the named one, and that has the last word on a limit with another value.
func (e *examiner) overridingFile(name string, l limit) (winner string) {
	later, _ := conffile.List(e.Host, limitsDir, "*.conf")
	for _, other := range later {
		if other = limitsDir + "/" + other; other <= name {
			continue
		}
		for _, o := range parseLimits(e.read(other)) {
			switch {
			case o == l:
				winner = ""
			case o.account == l.account && o.item == l.item:
				winner = other
			}
		}
	}
	return winner
}

// checkServiceLimit adds a fault for each service whose processes of an account all have a lower limit. systemd does not read
// limits.conf(5). A limit that the machine's owner has set in the unit is intended.
func (e *examiner) checkServiceLimit(ctx context.Context, l limit, uid int) {
	item, key := limitItems[l.item], "Limit"+strings.ToUpper(l.item)
	setsLimit := func(file string) bool { return strings.HasPrefix(file, "/etc/") && strings.Contains(e.read(file), key) }
	for _, s := range e.services(ctx) {
		if slices.ContainsFunc(s.Files, setsLimit) {
			continue
		}
		var values []uint64
		for _, pid := range s.pids[:min(len(s.pids), maxProcesses)] {
			soft, _, _ := strings.Cut(prove.Between(e.read("/proc/"+pid+"/limits"), item.line, "\n"), " ")
			if c, ok := e.credentialsOf(pid); ok && int(c.uid) == uid && soft != "" {
				values = append(values, limitValue(soft))
			}
		}
		// The kernel has no unlimited number of open files.
		if len(values) == 0 || l.item == "nofile" && l.value == unlimited {
			continue
		}
		if best := slices.Max(values); best != unlimited && best/item.factor < l.value {
			e.add("set "+key+" in the service's override", "%s does not get the limit %s of %s, and has %d", s.ID, l.item, l.account, best/item.factor)
		}
	}
}
