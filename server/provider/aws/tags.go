package aws

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// The tags that only this provider has.
const (
	tagPrefix = "provisionr-"
	tagName   = "Name"
	// tagKeep marks volumes that outlive their machine. RunInstances gives all volumes the same tags, so the others carry it too until
	// they are deleted with the instance.
	tagKeep = "provisionr-keep"
)

// tagLimit is how many tags a resource may have ("Tag your Amazon EC2 resources", EC2 User Guide).
const tagLimit = 50

// machineTags returns the tags of a machine's resources, sorted by key. Provisionr's tags override the pool's labels.
func machineTags(r *provisionrv1.LaunchRequest) []types.Tag {
	all := usableLabels(provider.MachineTags(r))
	all[tagName] = r.GetSlot()
	return tagsOf(all)
}

// usableLabels returns the labels without those that have AWS's reserved prefix.
func usableLabels(labels map[string]string) map[string]string {
	all := map[string]string{}
	for key, value := range labels {
		if !strings.HasPrefix(strings.ToLower(key), "aws:") {
			all[key] = value
		}
	}
	return all
}

// groupTags returns the tags of a pool's primary security group.
func (p *Provider) groupTags(pool string, labels map[string]string) map[string]string {
	all := usableLabels(labels)
	all[provider.TagCluster] = p.config.ClusterID
	all[provider.TagPool] = pool
	all[tagName] = groupName(p.config.ClusterID, pool)
	return all
}

// overflowTags returns the tags of a pool's nth security group, which takes the rules that do not fit in the earlier groups.
func (p *Provider) overflowTags(pool string, n int, labels map[string]string) map[string]string {
	all := usableLabels(labels)
	all[provider.TagCluster] = p.config.ClusterID
	all[tagOverflowPool] = pool
	all[tagName] = groupName(p.config.ClusterID, pool) + "+" + strconv.Itoa(n)
	return all
}

// tagSelectorPrefix is the prefix of a tag selector, as in tag:KEY=VALUE.
const tagSelectorPrefix = "tag:"

// selectorsOf returns the names by which a manifest may select a resource: its id, its Name tag, and a selector for each tag.
func selectorsOf(id string, tags []types.Tag) []string {
	names := []string{id}
	if name := tag(tags, tagName); name != "" {
		names = append(names, name)
	}
	for _, t := range tags {
		names = append(names, tagSelectorPrefix+awssdk.ToString(t.Key)+"="+awssdk.ToString(t.Value))
	}
	return names
}

// diskTags returns the tags of kept disk number n. A kept disk outlives its machine, so its tags identify the slot (the machine's
// stable name in the pool) instead of the machine.
func diskTags(r *provisionrv1.LaunchRequest, n uint32) []types.Tag {
	all := usableLabels(provider.KeptDiskTags(r, n))
	all[tagName], all[tagKeep] = r.GetSlot(), "true"
	return tagsOf(all)
}

func tagsOf(all map[string]string) []types.Tag {
	var tags []types.Tag
	for _, key := range slices.Sorted(maps.Keys(all)) {
		tags = append(tags, types.Tag{Key: awssdk.String(key), Value: awssdk.String(all[key])})
	}
	return tags
}

// tag returns the value of a tag, "" if there is none.
func tag(tags []types.Tag, key string) string {
	for _, t := range tags {
		if awssdk.ToString(t.Key) == key {
			return awssdk.ToString(t.Value)
		}
	}
	return ""
}

func filter(name string, values ...string) types.Filter {
	return types.Filter{Name: awssdk.String(name), Values: values}
}

// clusterFilter returns the filter for this cluster's resources.
func (p *Provider) clusterFilter() types.Filter {
	return filter("tag:"+provider.TagCluster, p.config.ClusterID)
}

// ownFilters returns filters for this cluster's resources, plus the given filters. Unless value is "", they also require the tag
// key=value.
func (p *Provider) ownFilters(key, value string, more ...types.Filter) []types.Filter {
	filters := append([]types.Filter{p.clusterFilter()}, more...)
	if value != "" {
		filters = append(filters, filter("tag:"+key, escapeWildcards(value)))
	}
	return filters
}

// ownsTagged reports whether the tags match this cluster and, unless machineID is "", that machine. It repeats the filters' check, so
// that a server that ignores filters cannot cause a wrong change or deletion.
func (p *Provider) ownsTagged(tags []types.Tag, machineID string) bool {
	return tag(tags, provider.TagCluster) == p.config.ClusterID && (machineID == "" || tag(tags, provider.TagMachine) == machineID)
}

// escapeWildcards escapes the wildcards * and ? in a filter value.
func escapeWildcards(value string) string {
	return strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`).Replace(value)
}
