package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// listWithin cuts short the retries of restic.
const listWithin = 2 * time.Minute

// Whoever writes a manifest must not be able to run a program on an admin's computer, or to get that computer's credentials.
var (
	// storageVariable matches the variables of a pool that are used on this computer.
	storageVariable = regexp.MustCompile(`^(RESTIC_(REPOSITORY|PASSWORD)|(RESTIC_REST|AWS|B2|AZURE|GOOGLE|OS|ST)_\w+)$`)
	// inheritedVariable matches those of this computer that restic gets.
	inheritedVariable = regexp.MustCompile(`(?i)^(PATH|HOME|SYSTEMROOT|SSH_AUTH_SOCK|SSL_CERT_\w+|\w+_PROXY)=`)
	// plainRepository leaves out rclone and options of ssh, which can both name commands.
	plainRepository = regexp.MustCompile(`^(/|(s3|rest|b2|azure|gs|swift):|sftp:(//)?(\w[\w.-]*@)?\w[\w.-]*[:/][^@]*$)`)
)

// reveal returns what restic needs on this computer to open a pool's repository.
func reveal(ctx context.Context, c *session.Client, pool string) (*provisionrv1.RevealRepositoryResponse, error) {
	r, err := c.Cluster.RevealRepository(ctx, &provisionrv1.RevealRepositoryRequest{Pool: pool})
	maps.DeleteFunc(r.GetEnvironment(), func(name, _ string) bool { return !storageVariable.MatchString(name) })
	return r, errs.FromRPC(err)
}

// directoryNote says where a repository is if it is a directory, and returns "" otherwise.
func directoryNote(r *provisionrv1.RevealRepositoryResponse) string {
	switch {
	case r.Server != "":
		return "the repository is a directory on the host of server " + r.Server + ", which only root can read"
	case strings.HasPrefix(r.Environment["RESTIC_REPOSITORY"], "/"):
		return "the repository is a directory on the pool's machines"
	}
	return ""
}

func newEnv(o *session.Options) *cobra.Command {
	return target.Verb{Kind: target.Pool, Takes: target.One}.Bind(o, &cobra.Command{
		Use: "env POOL", Short: "Print the variables with which plain restic opens a pool's repository",
		Long: `Print a pool's repository, its password and the storage's credentials as commands for a shell. The pool needs no machine,
and may have been deleted. The command needs the role admin, and is recorded in the audit trail.`,
		Example: "  provisionr backup env db", ValidArgsFunction: object.CompleteNames(o, "pools"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			r, err := reveal(ctx, c, args[0])
			if err != nil {
				return err
			}
			if note := directoryNote(r); note != "" {
				fmt.Fprintln(o.Streams.Err, note)
			}
			for _, name := range slices.Sorted(maps.Keys(r.Environment)) {
				fmt.Fprintf(o.Streams.Out, "export %s=%s\n", name, text.ShellQuote(r.Environment[name]))
			}
			return nil
		}),
	})
}

// listDirectly lists the snapshots of one pool or slot with this computer's restic, if asking machines has failed because they are
// missing or silent. Otherwise it returns that failure.
func listDirectly(ctx context.Context, c *session.Client, t target.Name, failure error) (*provisionrv1.ListSnapshotsResponse, error) {
	if !slices.Contains([]errs.Kind{errs.NotFound, errs.Unavailable, errs.Timeout}, errs.KindOf(errs.FromRPC(failure))) {
		return nil, failure
	}
	pool, slot := poolAndSlot(ctx, c, t)
	r, err := reveal(ctx, c, pool)
	switch {
	case errs.Is(err, errs.Denied):
		return nil, errs.New(errs.Denied, "%w", errs.FromRPC(failure)).WithHint("an admin can list snapshots without a machine")
	case errs.Is(err, errs.Conflict):
		return nil, err
	case err != nil:
		return nil, failure
	}
	args := []string{"snapshots", "--json", "--no-lock", "--no-cache", "--tag=pool=" + pool}
	if slot != "" {
		args = append(args, "--host="+slot)
	}
	listing, err := runRestic(ctx, r.Environment, args)
	if err != nil {
		hint := "run restic where the storage can be reached, with the variables from `provisionr backup env " + pool + "`"
		return nil, errs.New(errs.Conflict, "cannot ask a machine of pool %s, and cannot read its repository from here: %w", pool, err).
			WithHint("%s", cmp.Or(directoryNote(r), hint))
	}
	list, err := parseSnapshots(listing, r.Uid)
	if err == nil && slot != "" && len(list.Snapshots) == 0 && errs.Is(errs.FromRPC(failure), errs.NotFound) {
		return nil, failure // A name with neither a machine nor a snapshot is probably mistyped.
	}
	return list, err
}

// poolAndSlot returns what a target names. The slot need not have a machine, and is "" for a whole pool, which may have been deleted.
func poolAndSlot(ctx context.Context, c *session.Client, t target.Name) (pool, slot string) {
	if t.Kind == target.Pool {
		return t.Name, ""
	}
	if m, err := c.Machines.GetMachine(ctx, &provisionrv1.GetMachineRequest{Name: t.Name}); err == nil {
		return m.GetSpec().GetPool(), m.GetSpec().GetSlot()
	}
	find := func(name string) *provisionrv1.Pool {
		p, _ := c.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: name}) // If the servers fail, the caller's next request does too.
		return p
	}
	pool, index := firewall.SplitSlot(t.Name)
	if index > 0 && spec.BackedUp(find(pool).GetSpec()) && (t.Kind == target.Machine || find(t.Name) == nil) {
		return pool, t.Name
	}
	return t.Name, ""
}

func runRestic(ctx context.Context, environment map[string]string, args []string) ([]byte, error) {
	if !plainRepository.MatchString(environment["RESTIC_REPOSITORY"]) {
		return nil, errs.New(errs.Unsupported, "such a repository could make restic run other programs")
	}
	ctx, cancel := context.WithTimeout(ctx, listWithin)
	defer cancel()
	cmd := exec.CommandContext(ctx, "restic", args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return !inheritedVariable.MatchString(v) })
	for name, value := range environment {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	var stderr bytes.Buffer
	cmd.Stderr, cmd.WaitDelay = &stderr, time.Second
	out, err := cmd.Output()
	if first, _, _ := strings.Cut(stderr.String(), "\n"); err != nil && first != "" {
		return nil, fmt.Errorf("restic: %s", first)
	}
	return out, err
}

// parseSnapshots reads the output of restic snapshots --json. It leaves out those that a machine has withdrawn because they lack files.
func parseSnapshots(listing []byte, uid string) (*provisionrv1.ListSnapshotsResponse, error) {
	var all []struct {
		ID       string `json:"short_id"`
		Time     time.Time
		Hostname string
		Tags     []string
	}
	if err := json.Unmarshal(listing, &all); err != nil {
		return nil, fmt.Errorf("cannot read the output of restic: %w", err)
	}
	var list []*provisionrv1.Snapshot
	withdrawn := map[string]bool{}
	verdicts := url.Values{} // Agents write them as tags of the form KIND=ID:VALUE.
	for _, s := range all {
		entry := &provisionrv1.Snapshot{Id: s.ID, Slot: s.Hostname, Time: timestamppb.New(s.Time), Inherited: !slices.Contains(s.Tags, "uid="+uid)}
		for _, tag := range s.Tags {
			if id, ok := strings.CutPrefix(tag, "withdraws="); ok {
				withdrawn[id], withdrawn[s.ID] = true, true
			} else if subject, escaped, ok := strings.Cut(tag, ":"); ok {
				value, _ := url.QueryUnescape(escaped) // Only tags that are no verdicts fail.
				verdicts.Add(subject, value)
			}
		}
		list = append(list, entry)
	}
	list = slices.DeleteFunc(list, func(s *provisionrv1.Snapshot) bool { return withdrawn[s.Id] })
	for _, s := range list {
		s.Lacks = verdicts["lacks="+s.Id]
		if !verdicts.Has("accepted=" + s.Id) {
			s.SmallerThan = verdicts.Get("suspect=" + s.Id)
		}
	}
	slices.SortStableFunc(list, func(a, b *provisionrv1.Snapshot) int { return a.Time.AsTime().Compare(b.Time.AsTime()) })
	return &provisionrv1.ListSnapshotsResponse{Snapshots: list}, nil
}
