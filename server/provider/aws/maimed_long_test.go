//go:build long

package aws

import (
	"maps"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/server/provider"
)

// TestConformsToLess runs the suite against a server that has no tokens, heeds neither filters nor the size of pages, has
// no Parameter Store, no image of Debian's own account, no root device in its images, and not all actions.
func TestConformsToLess(t *testing.T) {
	providertest.RunVirtual(t, lesserSuite)
}

func lesserSuite(t *testing.T) providertest.Config {
	c := startVirtualCloud(t, ec2test.Config{Seed: 4})
	m := &maimed{cloud: c, ignores: []string{"Filter", "MaxResults", "ClientToken", "Owner"}, lacks: map[string]answer{
		"DescribeInstanceStatus": notThere()["code"], "DescribeSpotInstanceRequests": notThere()["501"],
		"DescribeInstanceTypeOfferings": notThere()["404"], "DescribeRegions": notThere()["405"], "DescribePlacementGroups": notThere()["501"],
	}, edits: map[string]*strings.Replacer{
		"DescribeImages": strings.NewReplacer(debianOwner, "000000000000", "<rootDeviceName>/dev/xvda</rootDeviceName>", ""),
	}}
	s := suite(t, c)
	s.Many = 20
	s.New = func(t *testing.T, cluster string) provider.Provider { return m.provider(t, cluster, nil) }
	s.Cloud.NoCredentials = func(t *testing.T, cluster string) provider.Provider {
		return m.provider(t, cluster, func(c *Config) { c.Spec.Profile = "nobody" })
	}
	s.Cloud.WrongCredentials = func(t *testing.T, cluster string) provider.Provider {
		return m.provider(t, cluster, func(c *Config) { c.Spec.Profile = "wrong" })
	}
	maps.Copy(s.Without, map[providertest.Case]string{
		providertest.Pagination:       "the case counts the calls for full pages",
		providertest.ConcurrentLaunch: "nothing but tokens keeps calls at the same moment apart",
	})
	return s
}
