package lint

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/internal/machine/distro"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

var (
	// cronPath matches the tables and the scripts that cron(8) reads.
	cronPath = regexp.MustCompile(`^/etc/cron\.(d|hourly|daily|weekly|monthly|yearly)/[^/]+$`)
	// cronName matches the names that Debian's cron and run-parts(8) accept.
	cronName = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)
	// cronJob matches a line of a table, and yields what follows its schedule.
	cronJob = regexp.MustCompile(`(?m)^[ \t]*(?:@[a-z]+|[0-9*][^\s]*(?:[ \t]+\S+){4})[ \t]+(.*)$`)
	// userAndCommand matches an account's name, or a template for it, and a command.
	userAndCommand = regexp.MustCompile(`^(\{\{|[A-Za-z_][A-Za-z0-9_.-]*[ \t]+[^-\s])`)

	cronPackages = []string{"cron", "cronie", "cronie-noanacron", "systemd-cron", "bcron"}
	// programs are common commands that userAndCommand would mistake for an account name.
	programs = strings.Fields("bash cd certbot curl echo find flock nice php python3 rm rsync sh sleep systemctl tar test touch wget")
)

// cronWarnings returns a warning for each of the pool's files that cron would silently ignore.
func cronWarnings(spec *provisionrv1.PoolSpec) (warnings []string) {
	installed := slices.ContainsFunc(spec.GetPackages(), func(p *provisionrv1.Package) bool {
		return slices.Contains(cronPackages, p.Name) && !p.Absent
	})
	cronie := distro.UsesDnf(spec.GetOs().GetDistribution())
	for _, f := range spec.GetFiles() {
		if !cronPath.MatchString(f.Path) || f.Absent || f.Directory {
			continue
		}
		faults := cronFaults(f, cronie)
		switch {
		case !installed && cronie:
			faults = append(faults, "add cronie to packages, unless the image has it")
		case !installed:
			faults = append(faults, "add cron to packages, unless the image has it")
		}
		if len(faults) > 0 {
			warnings = append(warnings, fmt.Sprintf("cron would ignore %s: %s. Or move the job to timers, where its failures are seen",
				f.Path, strings.Join(faults, "; ")))
		}
	}
	return warnings
}

// cronFaults returns a suggested fix for each property of a file that makes cron ignore it. Cronie accepts dots in a name.
func cronFaults(f *provisionrv1.File, cronie bool) (remedies []string) {
	add := func(fault bool, remedy string) {
		if fault {
			remedies = append(remedies, remedy)
		}
	}
	add(!cronie && !cronName.MatchString(path.Base(f.Path)), "use only letters, digits, hyphens and underscores in its name")
	mode, _ := strconv.ParseUint(f.Mode, 8, 12) // Validation has checked it, and no default is executable or writable by others.
	// The other directories contain scripts, which only need to be executable. The remaining checks are for tables.
	if path.Dir(f.Path) != "/etc/cron.d" {
		isWholeFile := f.Link == "" && f.Line == "" && f.Block == ""
		add(isWholeFile && mode&0o111 == 0, `make it executable with mode: "0755"`)
		return remedies
	}
	add(mode&0o022 != 0, `let only its owner write it, with mode: "0644"`)
	add(!slices.Contains([]string{"", "root", "0"}, f.Owner), "let root own it")
	content := cmp.Or(f.GetContent(), f.GetTemplate())
	// A template that ends with {{ end }} may still render a final newline.
	add(content != "" && !strings.HasSuffix(content, "\n") && !strings.HasSuffix(content, "end }}"), "end it with a newline, as content: | does")
	userless := slices.ContainsFunc(cronJob.FindAllStringSubmatch(cmp.Or(content, f.Line, f.Block), -1), func(job []string) bool {
		word, _, _ := strings.Cut(job[1], " ")
		// If the schedule contains a template action, its fields cannot be counted, so the line is not checked.
		templated := strings.Contains(strings.TrimSuffix(job[0], job[1]), "{{")
		return !templated && (!userAndCommand.MatchString(job[1]) || slices.Contains(programs, word))
	})
	add(userless, "put an account, such as root, between each schedule and its command")
	return remedies
}
