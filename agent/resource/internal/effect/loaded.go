package effect

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/sysctlconf"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// plainValue matches the values that the kernel shows as they were written: decimal numbers, or a word.
var plainValue = regexp.MustCompile(`^((0|-?[1-9]\d*)(\s+|$))+$|^[a-z][a-z_]*$`)

// checkSysctl compares a file's kernel parameters with those of the running kernel and of the next boot. Only a boot loads the file.
func (e *examiner) checkSysctl(_ context.Context, f *agentv1.File) {
	const remedy = "move it to the pool's sysctl, which sets it now and at each boot"
	values, atBoot := sysctlconf.Parse(e.managedText(f)), sysctlconf.AtBoot(e.Host)
	for _, parameter := range slices.Sorted(maps.Keys(values)) {
		if e.State.Machine.GetSharedKernel() && !strings.HasPrefix(parameter, "net/") {
			continue
		}
		want, name := strings.Fields(values[parameter]), strings.ReplaceAll(parameter, "/", ".")
		// A value with fewer numbers than the parameter sets only the first ones.
		now := strings.Fields(e.read("/proc/sys/" + parameter))
		comparable := len(now) >= len(want) && plainValue.MatchString(values[parameter])
		winner, isSet := atBoot[parameter]
		overridden := isSet && !slices.Equal(strings.Fields(winner.Value), want)
		switch {
		case overridden && (winner.File == sysctlconf.AgentFile || e.isListed(winner.File)):
			// The pool overrides its own file.
		case overridden:
			e.add(remedy, "%s sets %s, but %s wins at boot", f.Path, name, winner.File)
		case comparable && !slices.Equal(now[:len(want)], want):
			e.add(remedy, "%s sets %s, but the kernel has %s", f.Path, name, strings.Join(now, " "))
		}
	}
}

func (e *examiner) isListed(name string) bool {
	return slices.ContainsFunc(e.State.Pool.GetFiles(), func(f *agentv1.File) bool { return f.Path == name })
}

// checkAuthority checks that a certificate is in the bundle that programs trust, which update-ca-certificates(8) writes.
func (e *examiner) checkAuthority(ctx context.Context, f *agentv1.File) {
	const bundle = "/etc/ssl/certs/ca-certificates.crt"
	e.unlessUnchanged(ctx, []string{f.Path, bundle}, func() {
		_, certificate, isPEM := strings.Cut(e.read(f.Path), "-----BEGIN CERTIFICATE-----")
		certificate, _, _ = strings.Cut(certificate, "-----END")
		switch {
		case !isPEM:
			e.add("convert it to PEM", "programs do not trust %s, because it is not in the format PEM", f.Path)
		case !strings.Contains(e.read(bundle), strings.TrimSpace(certificate)):
			e.add("add a command that runs update-ca-certificates, with the file in runOn", "programs do not trust %s yet", f.Path)
		}
	})
}
