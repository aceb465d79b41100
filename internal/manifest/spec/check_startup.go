package spec

import (
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// checkStartup checks what precedes the first start of the service at p.
func checkStartup(d *document, p string, s *provisionrv1.Service, spec *provisionrv1.PoolSpec) {
	for i, w := range s.WaitFor {
		checkLabel(d, join(at(join(p, "waitFor"), i), "pool"), w.Pool, "pool")
	}
	if strings.Contains(UnitName(s.Name), "@.") && (len(s.WaitFor) > 0 || s.Initialize != nil) {
		d.complain(join(p, "name"), "move waitFor and initialize to its instances", "%s is a template unit, which is never started", show(s.Name))
	}
	init := s.Initialize
	if init == nil {
		return
	}
	p = join(p, "initialize")
	if len(init.Command) > 0 && (init.Command[0] == "" || strings.ContainsRune(strings.Join(init.Command, ""), 0)) {
		d.complain(join(p, "command"), "give the program first, then its arguments", "is not a command")
	}
	if init.Epoch > 0 && init.OncePer == "machine" {
		d.complain(join(p, "epoch"), "remove it", "applies only to oncePer: pool")
	}
	creates := join(p, "creates")
	checkAbsolute(d, creates, init.Creates)
	checkUnfilled(d, creates, init.Creates, spec)
	for _, v := range spec.Downloads {
		if strings.HasPrefix(init.Creates+"/", v.Path+"/") {
			d.complain(creates, "keep data elsewhere, for example in /var/lib", "would be deleted when the download %s is replaced", v.Path)
		}
	}
}

// checkUnfilled rejects a guard that the pool's own files would satisfy.
func checkUnfilled(d *document, where, creates string, spec *provisionrv1.PoolSpec) {
	for _, f := range spec.Files {
		if !f.Absent && (strings.HasPrefix(f.Path, creates+"/") || f.Path == creates && !f.Directory) {
			d.complain(where, "name a path that only the command fills", "is never empty, because spec.files has %s", f.Path)
		}
	}
}

func checkAbsolute(d *document, where, name string) {
	if !path.IsAbs(name) || name == "/" || path.Clean(name) != name || hasControl(name) {
		d.complain(where, "for example /var/lib/app, without a trailing slash", "%s is not a clean absolute path", show(name))
	}
}

// LimitsFile returns the path of the limits.conf(5) file that is generated from an account's limits.
func LimitsFile(user string) string { return "/etc/security/limits.d/provisionr-" + user + ".conf" }

func checkLimits(d *document, users []*provisionrv1.UserAccount) {
	known := []string{"nofile", "nproc", "memlock", "stack", "core", "as"}
	for i, u := range users {
		for _, name := range slices.Sorted(maps.Keys(u.Limits)) {
			p, value := under(join(at("spec.users", i), "limits"), name), u.Limits[name]
			n, err := strconv.ParseUint(value, 10, 48)
			switch {
			case u.Absent:
				d.complain(p, "remove it", "an absent account has no limits")
			case !slices.Contains(known, name):
				d.complain(p, "one of "+list(known), "there is no limit %s", show(name))
			case value != "unlimited" && (err != nil || strconv.FormatUint(n, 10) != value):
				d.complain(p, `for example "32768" or unlimited`, "%s is not a limit", show(value))
			}
		}
	}
}
