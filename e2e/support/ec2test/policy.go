package ec2test

import (
	"path"
	"slices"
	"testing"

	"github.com/provisionr/provisionr/internal/api/permissions"
)

// Documented returns the IAM actions that `provider policy aws` prints for the given optional features.
func Documented(tb testing.TB, features ...string) []string {
	tb.Helper()
	table := permissions.AWS.With(features...)
	if len(table.Features()) != len(features) {
		tb.Fatalf("not all of %q are features of the policy", features)
	}
	return table.Names()
}

// Enforce applies an IAM policy that allows only the given actions, such as ec2:RunInstances or kms:ReEncrypt*, on all resources.
// Without a policy, everything is allowed.
//
// A denied request is also recorded as a violation, so that the test fails even if the client ignores the error. Pass
// UnauthorizedOperation to [Server.Expect] to prevent that.
func (s *Server) Enforce(policy []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// No policy can deny GetCallerIdentity (STS API Reference).
	s.policy = append([]string{"sts:GetCallerIdentity"}, policy...)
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

// authorize checks that the policy allows the call's action, and the additional actions that its parameters require ("Grant permission
// to tag Amazon EC2 resources during creation" and "Grant permissions to attach an IAM role to an instance", EC2 User Guide).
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

// mayUseKMSKey reports whether the caller may encrypt a disk with its key ("Requirements for Amazon EBS encryption", EBS User Guide). EC2
// checks this asynchronously, after it has responded to the request.
func (s *Server) mayUseKMSKey(d diskPlan) bool {
	return d.key == "" ||
		s.allows("kms:CreateGrant", "kms:Decrypt", "kms:DescribeKey", "kms:GenerateDataKeyWithoutPlaintext", "kms:ReEncryptFrom", "kms:ReEncryptTo")
}

// ensureSpotRole creates the role that an account's first spot instance needs ("Service-linked role for Spot Instance requests", EC2
// User Guide).
func (s *Server) ensureSpotRole() *apiError {
	if s.config.NeverSpot && !s.allows("iam:CreateServiceLinkedRole") {
		return newAPIError("AuthFailure.ServiceLinkedRoleCreationNotPermitted", "The role for Spot Instances may not be created.")
	}
	s.config.NeverSpot = false
	return nil
}

// dryRun returns the result of a request with DryRun set. AWS does not document whether EC2 checks the resources or the policy first.
// The fake checks the resources first, because that order reveals the least about the client's permissions.
func (c *call) dryRun() *apiError {
	if apiErr := c.checkResourcesExist(); apiErr != nil {
		return apiErr
	}
	if apiErr := c.authorize(); apiErr != nil {
		return apiErr
	}
	return newAPIError("DryRunOperation", "Request would have succeeded, but DryRun flag is set.")
}

// checkResourcesExist returns an error if the request names a resource that does not exist. For RunInstances, it validates the whole
// request.
func (c *call) checkResourcesExist() (apiErr *apiError) {
	if c.action == "RunInstances" {
		_, apiErr = newHandler(func(c *call, in *runIn) (any, *apiError) { return c.plan(in) })(c)
		return apiErr
	}
	for _, key := range []string{"InstanceId", "InstanceId.1", "VolumeId", "GroupId", "NetworkInterfaceId", "ResourceId.1", "VpcId"} {
		if id := c.form.Get(key); id != "" && apiErr == nil {
			_, apiErr = c.tagsOf(id)
		}
	}
	return apiErr
}
