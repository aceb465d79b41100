package ec2test_test

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
)

// BenchmarkList lists 1,000 instances in one page, as a provider does when it polls.
func BenchmarkList(b *testing.B) {
	c := start(b, ec2test.Config{})
	in := c.validRunInput(b, "m-1")
	in.MinCount, in.MaxCount = aws.Int32(1000), aws.Int32(1000)
	c.runInstance(b, in)
	for b.Loop() {
		c.listInstanceIDs(b, 1000)
	}
}

// BenchmarkRun launches one instance.
func BenchmarkRun(b *testing.B) {
	c := start(b, ec2test.Config{})
	in := c.validRunInput(b, "")
	in.ClientToken = nil
	c.SetQuota(1 << 30)
	for b.Loop() {
		in.ClientToken = nil
		id := *c.runInstance(b, in).InstanceId
		if err := c.Fail(id); err != nil {
			b.Fatal(err)
		}
	}
}
