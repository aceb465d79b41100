package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

type checkFlags struct {
	request     provisionrv1.CheckProviderRequest
	launch, yes bool
	report      string
	timeout     time.Duration
	output      render.Output
}

func newProviderCheck(o *session.Options) *cobra.Command {
	var f checkFlags
	cmd := &cobra.Command{
		Use:   "check NAME",
		Short: "Find missing permissions, quotas and routes, or try a machine",
		Long: `Ask the provider's account for everything that machines need, with the credentials of the server
that answers, and name each permission, quota or route that is missing. This changes nothing. The
check is for one small Debian machine, or for the machines of --pool, which may have size 0.

With --launch, and after saying what it will create, it then takes one small machine through launch,
join, proofs, a change of its firewall, a replacement with a kept disk, a reboot and deletion. It
deletes what it created, also after a failure or Ctrl-C, and shows that nothing is left. A report
without secrets is saved for a bug report; it has names, addresses and the account's ID.

That machine is in a new pool check-XXXXXXXX, and its kept disk has 10 GiB. The firewall step shows
that a rule reaches the machine and the cloud's group; it sends no packet from outside.

The exit code is 1 if anything is missing or a step fails.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: object.CompleteNames(o, "providers"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			f.request.Name = args[0]
			return runCheck(ctx, c, o.Streams, &f)
		}),
	}
	flags := cmd.Flags()
	flags.StringVar(&f.request.Pool, "pool", "", "check for this pool's machines; --launch uses its system, image, network and placement")
	flags.StringVar(&f.request.Network, "network", "", "check in this network (default: the pool's, or the provider's first)")
	flags.BoolVar(&f.request.PublicAddress, "public-address", false, "check for a machine with a public address")
	flags.BoolVar(&f.launch, "launch", false, "take one small machine through its life, which the cloud bills")
	session.RegisterYes(cmd, &f.yes)
	flags.StringVar(&f.report, "report", "", "save the report in this new file (default with --launch: provisionr-check-TIME.txt)")
	flags.DurationVar(&f.timeout, "timeout", 20*time.Minute, "how long each step of --launch may take")
	f.output.Register(cmd, "table", "wide", "json", "yaml")
	return cmd
}

// runCheck asks the server to check a provider's account, and prints the findings. With --launch, and if nothing is missing, it then
// runs a trial: an end-to-end test with one temporary machine.
func runCheck(ctx context.Context, c *session.Client, s render.Streams, f *checkFlags) error {
	if f.timeout < time.Second || f.timeout > 24*time.Hour {
		return errs.New(errs.Invalid, "--timeout must be between 1s and 24h, not %s", f.timeout)
	}
	if _, err := os.Lstat(f.report); err == nil {
		return errs.New(errs.Invalid, "cannot save the report: %s exists", f.report).WithHint("name a new file")
	}
	provider, err := c.Infra.GetProvider(ctx, &provisionrv1.GetObjectRequest{Name: f.request.Name})
	if err != nil {
		return err
	}
	r, err := c.Infra.CheckProvider(ctx, &f.request)
	if err != nil {
		return err
	}
	// Tables are printed as the check proceeds. JSON and YAML are printed as one document at the end.
	tables := f.output.Format == "table" || f.output.Format == "wide"
	if tables {
		writeFindings(s.Out, r.GetFindings(), f.output.Format == "wide")
	}
	var evidence string
	switch {
	case f.launch && hasFailure(r.GetFindings()):
		fmt.Fprintln(s.Err, "nothing is launched while something is missing")
	case f.launch:
		t := newTrial(c, s.Err, provider, r, f.timeout)
		if err := t.announce(ctx, s, f.yes); err != nil {
			return err
		}
		t.run(ctx)
		r.Findings, evidence = append(r.Findings, t.results...), t.evidence.String()
		if tables {
			writeFindings(s.Out, t.results, true)
		}
	}
	if !tables {
		if err := f.output.Message(s.Out, r, nil); err != nil {
			return err
		}
	}
	if err := saveReport(s.Err, f, provider, r.GetFindings(), evidence); err != nil {
		return err
	}
	switch {
	case ctx.Err() != nil:
		return session.ExitInterrupted
	case hasFailure(r.GetFindings()):
		return session.ExitError
	}
	return nil
}

func hasFailure(found []*provisionrv1.ProviderFinding) bool {
	return slices.ContainsFunc(found, func(f *provisionrv1.ProviderFinding) bool {
		return f.GetOutcome() == provisionrv1.ProviderFinding_OUTCOME_MISSING
	})
}

// writeFindings prints each finding with its remedy. Unless all is true, granted permissions are summarised as a count.
func writeFindings(w io.Writer, found []*provisionrv1.ProviderFinding, all bool) {
	granted := 0
	for _, f := range found {
		verdict, style := "unknown", render.Dim
		switch f.GetOutcome() {
		case provisionrv1.ProviderFinding_OUTCOME_OK:
			if f.GetTopic() == "permission" && !all {
				granted++
				continue
			}
			verdict, style = "ok", render.Green
		case provisionrv1.ProviderFinding_OUTCOME_WARNING:
			verdict, style = "warning", render.Yellow
		case provisionrv1.ProviderFinding_OUTCOME_MISSING:
			verdict, style = "FAILED", render.Red
		}
		line := strings.TrimSuffix(fmt.Sprintf("%-10s %s: %s", f.GetTopic(), f.GetSubject(), f.GetDetail()), ": ")
		fmt.Fprintf(w, "%s %s\n", style.Paint(fmt.Sprintf("%-7s", verdict), render.Colours(w)), render.StripControls(line))
		if f.GetRemedy() != "" {
			fmt.Fprintf(w, "%18s %s\n", "remedy:", render.Clean(f.GetRemedy()))
		}
	}
	if granted > 0 {
		fmt.Fprintf(w, "%s %-10s %d granted; -o wide lists them\n", render.Green.Paint("ok     ", render.Colours(w)), "permission", granted)
	}
}

// saveReport writes the findings and evidence to a file if --report or --launch is set, and prints the file's name to stderr. The
// report includes the provider's kind and region, but none of its other settings.
func saveReport(stderr io.Writer, f *checkFlags, p *provisionrv1.Provider, found []*provisionrv1.ProviderFinding, evidence string) error {
	name, now := f.report, time.Now().UTC()
	if name == "" && !f.launch {
		return nil
	}
	if name == "" {
		name = now.Format("provisionr-check-20060102-150405.txt")
	}
	var report strings.Builder
	fmt.Fprintf(&report, "provisionr %s, %s\nprovider %s: %s\n\n", version.Version, now.Format(time.RFC3339), p.GetMetadata().GetName(),
		strings.TrimSpace(spec.ProviderKind(p)+" "+spec.Region(p)))
	writeFindings(&report, found, true)
	report.WriteString(evidence)
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		_, err = file.WriteString(withoutURLSecrets(report.String()))
		err = cmp.Or(err, file.Close())
	}
	if err != nil {
		return errs.New(errs.Invalid, "cannot save the report: %w", err).WithHint("name another file with --report")
	}
	fmt.Fprintf(stderr, "the report is in %s\n", name)
	return nil
}
