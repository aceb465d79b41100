package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func newCluster(o *options) *cobra.Command {
	return group("cluster", "Manage the cluster's servers",
		newClusterInfo(o), newClusterMembers(o), newJoinToken(o), newRemoveMember(o), newTransfer(o), newRotateAuthority(o), newSnapshot(o), newLogLevel(o))
}

func newClusterInfo(o *options) *cobra.Command {
	var f output
	cmd := &cobra.Command{
		Use:   "info",
		Short: "Show the cluster, its leader and your identity",
		Args:  cobra.NoArgs,
		RunE: o.run(func(ctx context.Context, c *client, _ []string) error {
			r, err := c.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{})
			if err != nil {
				return err
			}
			return f.message(o.streams.Out, r, func() {
				d := details{o.streams.Out}
				d.field("cluster", r.GetCluster().GetName())
				d.field("id", r.GetCluster().GetId())
				d.field("leader", orDash(r.GetLeader()))
				d.field("server version", r.GetServerVersion())
				d.field("log index", dec(r.GetVersion().GetIndex()))
				for _, a := range r.GetAuthorities() {
					d.field("authority", authorityText(a))
				}
				d.field("you are", fmt.Sprintf("%s %s, %s", r.GetCaller().GetKind(), r.GetCaller().GetName(), enumText(r.GetCaller().GetRole())))
			})
		}),
	}
	f.register(cmd, "text", "json", "yaml")
	return cmd
}

func newClusterMembers(o *options) *cobra.Command {
	var f output
	cmd := &cobra.Command{
		Use:   "members",
		Short: "List the servers",
		Args:  cobra.NoArgs,
		RunE: o.run(func(ctx context.Context, c *client, _ []string) error {
			r, err := c.Cluster.ListMembers(ctx, &provisionrv1.ListMembersRequest{})
			if err != nil {
				return err
			}
			v := memberView()
			v.items = messages(r.Members)
			err = v.print(o.streams, f)
			for _, m := range r.Members {
				for _, problem := range []string{m.GetFault(), m.GetBackupError(), m.GetAuditError()} {
					if problem != "" && err == nil {
						fmt.Fprintf(o.streams.Err, "%s: %s\n", m.GetMember().GetMetadata().GetName(), problem)
					}
				}
			}
			return err
		}),
	}
	f.register(cmd)
	return cmd
}

// certificateWarning is the remaining lifetime at which a server's certificate is overdue for renewal.
const certificateWarning = 10 * 24 * time.Hour

func memberView() view {
	return view{kind: "member", wide: 6,
		name: func(m proto.Message) string {
			return m.(*provisionrv1.MemberStatus).GetMember().GetMetadata().GetName()
		},
		header: []string{"NAME", "ROLE", "HEALTH", "API", "INDEX", "AGENTS", "RAFT", "DNS", "VERSION", "CERTIFICATE", "BACKUP"},
		row: rowOf(func(s *provisionrv1.MemberStatus) []any {
			role := "follower"
			switch {
			case s.GetLeader():
				role = "leader"
			case !s.GetVoter() && s.GetMember().GetNonVoting():
				role = "non-voter"
			case !s.GetVoter():
				role = "learner"
			}
			health := cell{orDash(s.GetHealth()), yellow}
			switch {
			case s.GetFault() != "":
				health = cell{"cannot write", red}
			case s.GetHealth() == "alive":
				health.style = green
			case s.GetHealth() == "unreachable":
				health.style = red
			}
			certificate := cell{text: "-"}
			if end := s.GetCertificateExpires(); end != nil {
				certificate.text = end.AsTime().Local().Format(time.DateOnly)
				if time.Until(end.AsTime()) < certificateWarning {
					certificate.style = red
				}
			}
			backup := cell{text: age(s.GetLastBackup())}
			if s.GetBackupError() != "" {
				backup = cell{backup.text + " (failing)", red}
			}
			m := s.GetMember()
			return []any{m.GetMetadata().GetName(), role, health, m.GetApiAddress(), dec(s.GetAppliedIndex()), dec(s.GetSessions()),
				m.GetRaftAddress(), orDash(m.GetDnsAddress()), orDash(m.GetVersion()), certificate, backup}
		})}
}

func newJoinToken(o *options) *cobra.Command {
	return &cobra.Command{
		Use:   "join-token",
		Short: "Create a one-time token for `provisionr server --join`",
		Args:  cobra.NoArgs,
		RunE: o.run(func(ctx context.Context, c *client, _ []string) error {
			r, err := c.Cluster.CreateJoinToken(ctx, &provisionrv1.CreateJoinTokenRequest{})
			if err != nil {
				return err
			}
			fmt.Fprintln(o.streams.Out, r.Token)
			fmt.Fprintf(o.streams.Err, "good for one server until %s\n", r.GetExpires().AsTime().Local().Format("15:04:05"))
			return nil
		}),
	}
}

func newRemoveMember(o *options) *cobra.Command {
	var yes, abandon bool
	cmd := &cobra.Command{
		Use:     "remove-member NAME",
		Aliases: []string{"remove"},
		Short:   "Remove a server from the cluster permanently",
		Long: `Remove a server from the cluster permanently.

Only the owner of a local, qemu or sim provider can reach its machines. If this server has such
machines or pools, the command refuses and lists them. With --abandon it removes the server anyway
and gives up those machines, as "provisionr provider lost" does.`,
		Args: cobra.ExactArgs(1),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			question := fmt.Sprintf("permanently remove server %s?", args[0])
			if abandon {
				question = fmt.Sprintf("permanently remove server %s, and give up the machines that only it can reach, with their disks?", args[0])
			}
			if err := Confirm(ctx, o.streams, yes, question); err != nil {
				return err
			}
			if _, err := c.Cluster.RemoveMember(ctx, &provisionrv1.RemoveMemberRequest{Name: args[0], Abandon: abandon}); err != nil {
				return err
			}
			fmt.Fprintf(o.streams.Out, "removed %s\n", args[0])
			return nil
		}),
	}
	cmd.Flags().BoolVar(&abandon, "abandon", false, "give up the machines that only this server can reach")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt")
	return cmd
}
