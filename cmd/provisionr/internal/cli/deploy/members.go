package deploy

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// awaitTimeout is how long to wait for the cluster to reflect the result of a step.
const awaitTimeout = time.Minute

// lenientJSON ignores unknown fields, so that it can parse the output of older and newer releases.
var lenientJSON = protojson.UnmarshalOptions{DiscardUnknown: true}

// A member is the status of one Provisionr server, as reported by `provisionr cluster members`. The commands that manage servers over
// SSH compare the members with the hosts that the user lists in the cluster file (cluster.yaml).
type member struct {
	name, api, version string
	leader             bool
	// healthProblem describes why the server is unhealthy. It is empty for a healthy server.
	healthProblem string
	// backupProblem is empty if its latest backup has succeeded.
	backupProblem string
}

func memberOf(s *provisionrv1.MemberStatus) member {
	record := s.GetMember()
	m := member{
		name: record.GetMetadata().GetName(), api: record.GetApiAddress(), version: record.GetVersion(),
		leader: s.GetLeader(), healthProblem: s.GetFault(), backupProblem: s.GetBackupError(),
	}
	if m.backupProblem == "" && s.GetLastBackup() == nil {
		m.backupProblem = "none has finished yet"
	}
	switch {
	case s.GetHealth() != "alive":
		m.healthProblem = "it does not answer"
	case !s.GetVoter() && !record.GetNonVoting():
		m.healthProblem = "it has no vote yet"
	}
	return m
}

// serving returns the hosts whose server is a running member of the cluster.
func (hs hosts) serving() hosts {
	return hs.where(func(h *host) bool { return h.isMember() && h.serving })
}

// runCLI runs a provisionr command on the first host that has a running server, and returns its output.
func (hs hosts) runCLI(ctx context.Context, args ...string) (string, error) {
	if len(hs.serving()) == 0 {
		return "", errs.New(errs.Unavailable, "no listed host runs a server of the cluster").
			WithHint("list the hosts of its servers; `provisionr cluster up` starts those that are stopped")
	}
	return hs.serving()[0].runCLI(ctx, args...)
}

// featureLevel returns the cluster's feature level. It fails if the cluster has no leader, or if its name differs from the name in the
// cluster file.
func (d *deployment) featureLevel(ctx context.Context) (uint32, error) {
	var info provisionrv1.GetClusterResponse
	out, err := d.hosts.runCLI(ctx, "cluster", "info", "-o", "json")
	if err := cmp.Or(err, lenientJSON.Unmarshal([]byte(out), &info)); err != nil {
		return 0, fmt.Errorf("cannot ask the cluster: %w", err)
	}
	if name := info.GetCluster().GetName(); name != d.name {
		return 0, errs.New(errs.Conflict, "the hosts run the cluster %s, not %s", name, d.name).WithHint("correct the name or the servers in %s", d.path)
	}
	return info.GetCluster().GetFeatureLevel(), nil
}

func (hs hosts) members(ctx context.Context) (members []member, err error) {
	var list []json.RawMessage
	out, err := hs.runCLI(ctx, "cluster", "members", "-o", "json")
	if err := cmp.Or(err, json.Unmarshal([]byte(out), &list)); err != nil {
		return nil, fmt.Errorf("cannot list the servers: %w", err)
	}
	for _, item := range list {
		var status provisionrv1.MemberStatus
		if err := lenientJSON.Unmarshal(item, &status); err != nil {
			return nil, fmt.Errorf("cannot list the servers: %w", err)
		}
		members = append(members, memberOf(&status))
	}
	return members, nil
}

// await retries check until it succeeds or awaitTimeout has passed, and returns its last error.
func await(ctx context.Context, check func() error) error {
	for end := time.Now().Add(awaitTimeout); ; {
		if err := check(); err == nil || time.Now().After(end) || !times.Sleep(ctx, 300*time.Millisecond) {
			return err
		}
	}
}

// awaitHealthy waits until the servers of these hosts are healthy and have a leader, and returns its name.
func (hs hosts) awaitHealthy(ctx context.Context) (leader string, err error) {
	err = await(ctx, func() error {
		members, err := hs.members(ctx)
		if err != nil {
			return err
		}
		leader, err = hs.leaderIfHealthy(members)
		return err
	})
	return leader, err
}

// leaderIfHealthy returns the leader's name. It returns an error if there is no leader, or if any of the hosts is not a healthy member.
func (hs hosts) leaderIfHealthy(members []member) (leader string, err error) {
	for _, h := range hs {
		trouble := "it is not a member"
		if i := slices.IndexFunc(members, func(m member) bool { return m.name == h.name }); i >= 0 {
			trouble = members[i].healthProblem
		}
		if trouble != "" {
			return "", errs.New(errs.Unavailable, "%s is not healthy: %s", h.name, trouble).
				WithHint("`journalctl -u provisionr` on its host says why, and `provisionr cluster up` starts or replaces it")
		}
	}
	if i := slices.IndexFunc(members, func(m member) bool { return m.leader }); i >= 0 {
		return members[i].name, nil
	}
	return "", errs.New(errs.Unavailable, "the cluster has no leader")
}

// rollingRestart returns a step that restarts the targets one at a time, and waits for all servers to be healthy before each restart.
// The leader restarts last, and transfers leadership as it stops. how completes the step's description, and wanted returns the program
// that each host is to run.
func (d *deployment) rollingRestart(targets hosts, how string, wanted func(*host) string) step {
	if outdated := targets.where((*host).outdated); len(outdated) > 0 {
		d.say("the flags or addresses of %s differ from %s, and change with the restart", outdated, d.path)
	}
	return step{fmt.Sprintf("restart %s %s, one at a time, the leader last", targets, how), func(ctx context.Context) error {
		for {
			leader, err := d.hosts.awaitHealthy(ctx)
			if err != nil || len(targets) == 0 {
				return err
			}
			next := targets[0]
			if next.name == leader && len(targets) > 1 {
				next = targets[1]
			}
			fmt.Fprintf(d.streams.Err, "  restarting %s\n", next.name)
			if err := next.restart(ctx, wanted(next)); err != nil {
				return fmt.Errorf("stopped at %s: %w", next.name, err)
			}
			targets = targets.where(func(h *host) bool { return h != next })
		}
	}}
}

// startStopped starts stopped members. It starts them concurrently, because no server becomes ready until a majority is running.
func (d *deployment) startStopped(ctx context.Context, stopped hosts, wanted func(*host) string) error {
	if len(stopped) == 0 {
		return nil
	}
	return d.confirmAndRun(ctx, step{fmt.Sprintf("start %s again", stopped), stopped.each(func(ctx context.Context, h *host) error {
		// A starting server may learn that it was removed from the cluster, which is not an error here.
		if err := h.restart(ctx, wanted(h)); err != nil && !h.removed {
			return errs.New(errs.Unavailable, "%w", err).WithHint("correct the cause and repeat the command; see docs/how-to/servers/recover.md")
		}
		return nil
	})})
}
