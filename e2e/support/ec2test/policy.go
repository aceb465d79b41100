package ec2test

import (
	"path"
	"slices"
	"testing"

	"github.com/provisionr/provisionr/internal/api/permissions"
)

// Documented returns the actions that `provider policy aws` prints with these features.
func Documented(tb testing.TB, features ...string) []string {
	tb.Helper()
	table := permissions.AWS.With(features...)
	if len(table.Features()) != len(features) {
		tb.Fatalf("not all of %q are features of the policy", features)
	}
	return table.Names()
}

// Enforce allows only these actions, such as ec2:RunInstances or kms:ReEncrypt*, on all resources. A refusal is also a violation,
// so that a caller cannot hide it, unless UnauthorizedOperation is expected. Until then, everything is allowed.
func (s *Server) Enforce(policy []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.policy = append([]string{"sts:GetCallerIdentity"}, policy...) // which no policy can deny (STS API Reference)
}

func (s *Server) allows(actions ...string) bool {
	for _, action := range actions {
		matches := func(pattern string) bool { ok, _ := path.Match(pattern, action); return ok }
		if s.policy != nil && !slices.ContainsFunc(s.policy, matches) {
			return false
		}
	}
	return true
}

// authorize checks the call's action and those that depend on its parameters ("Grant permission to tag Amazon EC2 resources during
// creation" and "Grant permissions to attach an IAM role to an instance", EC2 User Guide).
func (c *call) authorize() *apiError {
	needs := []string{c.service + ":" + c.action}
	if c.params["TagSpecifications"] != nil {
		needs = append(needs, "ec2:CreateTags")
	}
	if c.params["IamInstanceProfile"] != nil {
		needs = append(needs, "iam:PassRole")
	}
	for _, action := range needs {
		if !c.server.allows(action) {
			return c.violation("UnauthorizedOperation", "You are not authorized to perform this operation. User: "+c.caller.arn+
				" is not authorized to perform: "+action+" because no identity-based policy allows the "+action+" action.")
		}
	}
	return nil
}

// mayUse reports whether the caller may encrypt a disk with its key ("Requirements for Amazon EBS encryption", EBS User Guide). EC2
// finds out only after it has answered.
func (s *Server) mayUse(d diskPlan) bool {
	return d.key == "" ||
		s.allows("kms:CreateGrant", "kms:Decrypt", "kms:DescribeKey", "kms:GenerateDataKeyWithoutPlaintext", "kms:ReEncryptFrom", "kms:ReEncryptTo")
}

// ensureSpotRole creates the role that an account's first spot instance needs ("Service-linked role for Spot Instance requests", EC2
// User Guide).
func (s *Server) ensureSpotRole() *apiError {
	if s.config.NeverSpot && !s.allows("iam:CreateServiceLinkedRole") {
		return refuse("AuthFailure.ServiceLinkedRoleCreationNotPermitted", "The role for Spot Instances may not be created.")
	}
	s.config.NeverSpot = false
	return nil
}

// dryRun answers a request with DryRun. EC2 does not document whether it looks for the resources or at the policy first.
// Here the resources come first, which tells the caller least.
func (c *call) dryRun() *apiError {
	if refused := c.lookUp(); refused != nil {
		return refused
	}
	if refused := c.authorize(); refused != nil {
		return refused
	}
	return refuse("DryRunOperation", "Request would have succeeded, but DryRun flag is set.")
}

// lookUp finds the resources that a request names.
func (c *call) lookUp() (refused *apiError) {
	if c.action == "RunInstances" {
		_, refused = typed(func(c *call, in *runIn) (any, *apiError) { return c.plan(in) })(c)
		return refused
	}
	for _, key := range []string{"InstanceId", "InstanceId.1", "VolumeId", "GroupId", "NetworkInterfaceId", "ResourceId.1", "VpcId"} {
		if id := c.form.Get(key); id != "" && refused == nil {
			_, refused = c.tagsOf(id)
		}
	}
	return refused
}
