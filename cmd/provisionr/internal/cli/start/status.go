package start

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/attention"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// localRead reads the connected server's own copy of the state. One read through the leader precedes these reads.
	localRead = provisionrv1.Consistency_CONSISTENCY_STALE
	// maxSelected bounds the pools in one selector, which must fit 4096 bytes. With more, all machines are read.
	maxSelected = 60
)

// NewStatus returns the command `status`.
func NewStatus(o *session.Options) *cobra.Command {
	var output render.Output
	var full bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show what needs a person, what is changing, and the pools",
		Long: `Show what needs a person, since when and what to run; what is changing; and each pool in a line.
For a day, it also shows the machines that Provisionr deleted without a person's command, and why.
Equal machines are folded, and long lists are cut to fit a screen. Without a leader it shows what one server last knew.

It exits with 0 whenever it could read the state. For scripts, -o json has everything.
Its fields are cluster, leader, and the lists concerns, changing, deleted and pools.`,
		Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, c *session.Client, _ []string) error {
			s, err := readSurvey(ctx, c)
			if err != nil {
				return err
			}
			r := s.report(time.Now())
			if output.Format == "json" {
				encoder := json.NewEncoder(o.Streams.Out)
				encoder.SetIndent("", "  ")
				encoder.SetEscapeHTML(false)
				return encoder.Encode(r)
			}
			r.write(o.Streams.Out, full)
			return nil
		}),
	}
	output.Register(cmd, "text", "json")
	cmd.Flags().BoolVar(&full, "full", false, "show every entry of long lists")
	return cmd
}

// A survey contains the API responses from which `status` builds its report.
type survey struct {
	info *provisionrv1.GetClusterResponse
	// leaderless is true if the state may be old, because no leader answered.
	leaderless bool
	pools      []*provisionrv1.Pool
	rollouts   []*provisionrv1.RolloutStatus
	// machines contains only the machines of pools that may need attention. Skipping the healthy ("calm") pools keeps `status` fast.
	machines []*provisionrv1.Machine
	// cluster and deliveries (the events about sent and failed notifications) need a cluster-wide role. Without one, cluster contains
	// at most the workflows and runs of a pool's owner, and deliveries is empty.
	cluster    attention.Cluster
	deliveries []*provisionrv1.Event
}

// readSurvey fetches the data for `status`. It makes at most ten calls, however many pools and machines there are.
func readSurvey(ctx context.Context, c *session.Client) (s survey, err error) {
	limited, cancel := context.WithTimeout(ctx, optionalCallTimeout)
	defer cancel()
	s.info, err = c.Cluster.GetCluster(limited, &provisionrv1.GetClusterRequest{})
	if kind := errs.KindOf(errs.FromRPC(err)); kind == errs.Unavailable || kind == errs.Timeout {
		s.leaderless = true
		s.info, err = c.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{Consistency: localRead})
	}
	if err != nil {
		return s, err
	}
	pools, errPools := c.Pools.ListPools(ctx, &provisionrv1.ListPoolsRequest{Consistency: localRead})
	rollouts, errRollouts := c.Rollouts.ListRollouts(ctx, &provisionrv1.ListRolloutsRequest{Consistency: localRead, FieldSelector: "state!=done"})
	s.pools, s.rollouts = pools.GetPools(), rollouts.GetRollouts()
	return s, cmp.Or(errPools, errRollouts, s.readMachines(ctx, c), s.readCluster(ctx, c))
}

func (s *survey) readMachines(ctx context.Context, c *session.Client) error {
	var names []string
	for _, pool := range slices.DeleteFunc(slices.Clone(s.pools), attention.Calm) {
		names = append(names, pool.GetMetadata().GetName())
	}
	request := &provisionrv1.ListMachinesRequest{Consistency: localRead}
	if len(names) == 0 {
		return nil
	} else if len(names) <= maxSelected {
		request.FieldSelector = "spec.pool in (" + strings.Join(names, ",") + ")"
	}
	list, err := c.Machines.ListMachines(ctx, request)
	s.machines = render.SortedMachines(list.GetMachines())
	return err
}

// readCluster fetches the cluster-wide data. A caller without a cluster-wide role may not read it, and gets only workflows, provided
// that the caller owns a pool.
func (s *survey) readCluster(ctx context.Context, c *session.Client) (err error) {
	if s.info.GetCaller().GetRole() == provisionrv1.Role_ROLE_UNSPECIFIED {
		self, err := c.Access.GetSession(ctx, &provisionrv1.GetSessionRequest{})
		if slices.ContainsFunc(self.GetGrants(), (*provisionrv1.Grant).GetOwner) {
			s.cluster, err = attention.ReadWorkflows(ctx, c.Conn)
		}
		return err
	}
	// Events are read only through the leader.
	if s.cluster, err = attention.ReadCluster(ctx, c.Conn); err != nil || s.leaderless {
		return err
	}
	selector := "reason in (" + event.NoticeSent.Reason() + "," + event.NoticeFailed.Reason() + ")"
	events, err := c.Events.ListEvents(ctx, &provisionrv1.ListEventsRequest{Limit: object.MaxEvents, FieldSelector: selector})
	s.deliveries = events.GetEvents()
	return err
}
