package rundeck

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// undoTimeout bounds the removal of a user that a failed setup has created.
const undoTimeout = 10 * time.Second

var (
	// projectName is Rundeck's own rule (FrameworkResource).
	projectName = regexp.MustCompile(`^[-\w+][-\w+.]*$`)
	userName    = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`)
	// plainPath matches paths that need no quoting. Rundeck splits commands at every blank, and cannot quote a blank.
	plainPath = regexp.MustCompile(`^(/[-\w+.]+)+$`)
)

// New returns the command `rundeck`.
func New(o *session.Options) *cobra.Command {
	return session.Group("rundeck", "Connect a Rundeck server", newSetup(o), newNodes(o), newCopy(o))
}

// setup contains the flags of `rundeck setup`.
type setup struct {
	out, project, user string
	// installDir and program are paths on Rundeck's host.
	installDir, program string
	ttl                 time.Duration
}

func newSetup(o *session.Options) *cobra.Command {
	var s setup
	cmd := &cobra.Command{
		Use:   "setup --out DIR --project PROJECT [WORKFLOW...]",
		Short: "Write credentials, project settings and jobs for Rundeck",
		Long: `Write what Rundeck needs to use the machines as nodes and to run the named workflows as jobs, and print
how to install it. This needs the role admin.

The user is created with the role operator. One that exists is never changed. Repeat the command to
renew the certificate or to update the jobs.`,
		Example:           "  provisionr rundeck setup --out rundeck --project ops rolling-restart security-updates",
		ValidArgsFunction: object.CompleteNames(o, "workflows"),
		PreRunE:           func(*cobra.Command, []string) error { return s.checkFlags() },
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			return s.run(ctx, c, o.Streams, slices.Compact(slices.Sorted(slices.Values(args))))
		}),
	}
	flags := cmd.Flags()
	flags.StringVar(&s.out, "out", "", "directory to write the files to (required)")
	flags.StringVar(&s.project, "project", "", "name of the Rundeck project (required)")
	flags.StringVar(&s.user, "user", "rundeck", "user that Rundeck acts as")
	flags.StringVar(&s.installDir, "install-dir", "/etc/rundeck/provisionr", "where the files will be on Rundeck's host")
	flags.StringVar(&s.program, "program", "provisionr", "path of provisionr on Rundeck's host, if not in /usr/local/bin or /usr/bin")
	flags.DurationVar(&s.ttl, "ttl", pki.MaxUserTTL, "certificate lifetime")
	return cmd
}

func (s *setup) checkFlags() error {
	s.installDir = filepath.Clean(s.installDir)
	switch {
	case s.out == "" || s.project == "":
		return errs.New(errs.Invalid, "--out and --project are required").WithHint("for example: --out rundeck --project ops")
	case !projectName.MatchString(s.project):
		return errs.New(errs.Invalid, "%q is not the name of a Rundeck project", s.project).WithHint("use letters, digits and . _ + -")
	case !userName.MatchString(s.user):
		return errs.New(errs.Invalid, "%q is not the name of a user", s.user).WithHint("use lower-case letters, digits and hyphens")
	case !plainPath.MatchString(s.installDir):
		return errs.New(errs.Invalid, "Rundeck cannot run commands from %q", s.installDir).
			WithHint("--install-dir takes an absolute path of letters, digits and . _ + -")
	case s.ttl <= 0 || s.ttl > pki.MaxUserTTL:
		return errs.New(errs.Invalid, "cannot issue a certificate for %s", s.ttl).
			WithHint("--ttl takes up to %.0fh", pki.MaxUserTTL.Hours())
	}
	return nil
}

// run writes the files for Rundeck, creates its user if needed, and issues a certificate. It validates its input before it changes
// anything.
func (s *setup) run(ctx context.Context, c *session.Client, streams render.Streams, names []string) error {
	if err := s.checkOutDir(); err != nil {
		return err
	}
	users, err := c.Access.ListUsers(ctx, &provisionrv1.ListUsersRequest{})
	if err != nil {
		return err
	}
	var user *provisionrv1.User
	for _, u := range users.GetUsers() {
		if u.GetMetadata().GetName() == s.user {
			user = u
		}
	}
	var workflows []*provisionrv1.Workflow
	for _, name := range names {
		w, err := c.Workflows.GetWorkflow(ctx, &provisionrv1.GetObjectRequest{Name: name})
		if err != nil {
			return err
		}
		workflows = append(workflows, w)
	}
	if err := s.checkRole(streams.Err, user, workflows); err != nil {
		return err
	}
	cluster, err := c.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{})
	if err != nil {
		return err
	}
	key, err := s.writeFiles(c.Context, cluster, workflows)
	if err != nil {
		return err
	}
	expires, err := s.certify(ctx, c, key, user == nil)
	if err != nil {
		return err
	}
	if user == nil {
		fmt.Fprintf(streams.Out, "created user %s with the role operator\n", s.user)
	}
	fmt.Fprintf(streams.Out, "wrote %s, with %s\n", s.out, text.Count(len(workflows), "job"))
	day := expires.Local().Format(time.DateOnly)
	fmt.Fprintf(streams.Out, "the certificate expires on %s: repeat this command and step 1 before then\n", day)
	s.printSteps(streams.Out, len(workflows) > 0)
	return nil
}

// checkRole returns an error if Rundeck's user would lack the role to log in to machines or to run the workflows. user is nil if it
// does not exist yet, and will then be created as an operator.
func (s *setup) checkRole(warnings io.Writer, user *provisionrv1.User, workflows []*provisionrv1.Workflow) error {
	role := provisionrv1.Role_ROLE_OPERATOR
	if user != nil {
		role = user.GetSpec().GetRole()
	}
	if user.GetSpec().GetDisabled() || role < provisionrv1.Role_ROLE_OPERATOR {
		return errs.New(errs.Conflict, "cannot use user %s: it is disabled, or is not an operator of the whole cluster", s.user).
			WithHint("change its manifest, or choose another name with --user")
	}
	needed := provisionrv1.Role_ROLE_OPERATOR
	for _, w := range workflows {
		if needed = max(needed, w.GetSpec().GetRole()); needed > role {
			return errs.New(errs.Conflict, "cannot make a job of workflow %s: it requires the role admin", w.GetMetadata().GetName()).
				WithHint("leave it out, or apply a User %s with that role if Rundeck may manage the whole cluster", s.user)
		}
	}
	if role > needed {
		fmt.Fprintf(warnings, "warning: user %s is an admin, and Rundeck needs only the role operator\n", s.user)
	}
	return nil
}

// certify writes a new certificate for the key, and returns its expiry. If it creates the user and then fails, it deletes it again.
func (s *setup) certify(ctx context.Context, c *session.Client, encodedKey []byte, create bool) (_ time.Time, err error) {
	key, err := pki.ParseKey(encodedKey)
	if err != nil {
		return time.Time{}, err
	}
	csr, err := pki.NewCSR(key)
	if err != nil {
		return time.Time{}, err
	}
	if create {
		if err := s.createUser(ctx, c); err != nil {
			return time.Time{}, err
		}
		defer func() {
			if err != nil {
				err = errors.Join(err, s.deleteUser(ctx, c))
			}
		}()
	}
	issued, err := c.Access.IssueCertificate(ctx, &provisionrv1.IssueCertificateRequest{User: s.user, Csr: csr, Ttl: durationpb.New(s.ttl)})
	if err != nil {
		return time.Time{}, err
	}
	chain, err := pki.ParseCerts([]byte(issued.GetCertificate()))
	if err != nil {
		return time.Time{}, err
	}
	return chain[0].NotAfter, pki.WriteFile(filepath.Join(s.out, s.certificateFile()), []byte(issued.GetCertificate()))
}

func (s *setup) createUser(ctx context.Context, c *session.Client) error {
	user := &provisionrv1.User{
		ApiVersion: "provisionr/v1", Kind: "User", Metadata: &provisionrv1.Metadata{Name: s.user},
		Spec: &provisionrv1.UserSpec{Role: provisionrv1.Role_ROLE_OPERATOR},
	}
	_, err := c.Manifests.Apply(ctx, &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{render.ObjectOf(user)}})
	return err
}

func (s *setup) deleteUser(ctx context.Context, c *session.Client) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	_, err := c.Access.DeleteUser(ctx, &provisionrv1.DeleteUserRequest{Name: s.user})
	return err
}

func (s *setup) printSteps(out io.Writer, withJobs bool) {
	dir := filepath.Clean(s.out)
	if !plainPath.MatchString("/" + strings.TrimPrefix(dir, "/")) {
		dir = text.ShellQuote(dir)
	}
	fmt.Fprintf(out, `
1. Bring the directory to Rundeck's host, which needs provisionr and ssh, and run as root:
     cp -RT %[1]s %[2]s && chown -R rundeck: %[2]s
2. Give each pool that Rundeck logs in to an account, with "admin: true" if it needs sudo:
     users: [{name: %[3]s}]
3. Add the settings to the project, here or under Project Settings > Edit Configuration File. They are its node sources 1 and 2,
   so renumber them first if it has others.
     rd projects configure update --project %[4]s --file %[1]s/%[5]s
`, dir, s.installDir, s.user, s.project, propertiesFile)
	if withJobs {
		fmt.Fprintf(out, `4. Import the jobs, here or under Jobs > Upload Definition:
     rd jobs load --project %s --format yaml --file %s/%s
`, s.project, dir, jobsFile)
	}
}
