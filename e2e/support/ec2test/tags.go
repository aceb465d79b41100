package ec2test

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// These limits are from the section "Tag restrictions" of "Tag your Amazon EC2 resources".
const (
	maxTags     = 50
	maxTagKey   = 128
	maxTagValue = 256
)

// tagLog is the history of a resource's tags. It lets a call read the tags as they were a moment ago, to simulate eventual consistency.
type tagLog struct{ changes []tagChange }

type tagChange struct {
	at         time.Time
	key, value string
	deleted    bool
}

func (l *tagLog) set(at time.Time, key, value string) {
	l.changes = append(l.changes, tagChange{at: at, key: key, value: value})
}

func (l *tagLog) remove(at time.Time, key string) {
	l.changes = append(l.changes, tagChange{at: at, key: key, deleted: true})
}

// at returns the tags at a time.
func (l *tagLog) at(t time.Time) map[string]string {
	tags := make(map[string]string)
	for _, c := range l.changes {
		switch {
		case c.at.After(t):
		case c.deleted:
			delete(tags, c.key)
		default:
			tags[c.key] = c.value
		}
	}
	return tags
}

// tag is a tag in a request.
type tag struct{ Key, Value *string }

// tagSpec is a TagSpecification.
type tagSpec struct {
	ResourceType string
	Tags         []tag
}

// checkTags validates tags and returns them as a map.
func checkTags(tags []tag) (map[string]string, *apiError) {
	out := make(map[string]string, len(tags))
	for _, t := range tags {
		if t.Key == nil || *t.Key == "" {
			return nil, newAPIError("MissingParameter", "The request must contain the parameter Tag.Key")
		}
		key, value := *t.Key, ""
		if t.Value != nil {
			value = *t.Value
		}
		switch _, twice := out[key]; {
		case twice:
			return nil, newAPIError("InvalidParameterValue", "Duplicate tag key '%s' specified.", key)
		case strings.HasPrefix(strings.ToLower(key), "aws:"):
			return nil, newAPIError("InvalidParameterValue", "Tag keys starting with 'aws:' are reserved for internal use")
		case len([]rune(key)) > maxTagKey:
			return nil, newAPIError("InvalidParameterValue", "Tag key exceeds the maximum length of %d characters", maxTagKey)
		case len([]rune(value)) > maxTagValue:
			return nil, newAPIError("InvalidParameterValue", "Tag value exceeds the maximum length of %d characters", maxTagValue)
		}
		out[key] = value
	}
	if len(out) > maxTags {
		return nil, newAPIError("TagLimitExceeded", "More than %d tags specified", maxTags)
	}
	return out, nil
}

// tagsFor validates a request's tag specifications and returns the tags by resource type. allowed lists the types that the action
// creates.
func tagsFor(specs []tagSpec, allowed ...string) (map[string]map[string]string, *apiError) {
	out := make(map[string]map[string]string)
	for _, spec := range specs {
		if spec.ResourceType == "" {
			return nil, newAPIError("InvalidParameterValue", "Tag specification resource type must have a value")
		}
		if !slices.Contains(allowed, spec.ResourceType) {
			return nil, newAPIError("InvalidParameterValue", "'%s' is not a valid taggable resource type for this operation.", spec.ResourceType)
		}
		if _, twice := out[spec.ResourceType]; twice {
			return nil, newAPIError("InvalidParameterValue", "Duplicate resource type '%s' in tag specifications", spec.ResourceType)
		}
		if len(spec.Tags) == 0 {
			return nil, newAPIError("InvalidParameterValue", "Tag specification must have at least one tag")
		}
		tags, apiErr := checkTags(spec.Tags)
		if apiErr != nil {
			return nil, apiErr
		}
		out[spec.ResourceType] = tags
	}
	return out, nil
}

func newTags(at time.Time, tags map[string]string) tagLog {
	var l tagLog
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		l.set(at, key, tags[key])
	}
	return l
}

// xmlTag is a tag in a response.
type xmlTag struct {
	Key   string `xml:"key"`
	Value string `xml:"value"`
}

// xmlTags is the tagSet element of a response. It is omitted if there are no tags.
type xmlTags struct {
	Items []xmlTag `xml:"item"`
}

func tagSet(tags map[string]string) *xmlTags {
	if len(tags) == 0 {
		return nil
	}
	set := new(xmlTags)
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		set.Items = append(set.Items, xmlTag{key, tags[key]})
	}
	return set
}

type tagsIn struct {
	DryRun    bool
	Resources []string
	Tags      []tag
}

// successOut is the response of actions that have no output.
type successOut struct {
	Return bool `xml:"return"`
}

func createTags(c *call, in *tagsIn) (any, *apiError) {
	logs, apiErr := c.tagsOfAll(in.Resources)
	if apiErr != nil {
		return nil, apiErr
	}
	tags, apiErr := checkTags(in.Tags)
	if apiErr != nil {
		return nil, apiErr
	}
	for _, l := range logs {
		after := l.at(c.now)
		maps.Copy(after, tags)
		if len(after) > maxTags {
			return nil, newAPIError("TagLimitExceeded", "You have reached the limit of %d tags", maxTags)
		}
	}
	for _, l := range logs {
		for _, key := range slices.Sorted(maps.Keys(tags)) {
			l.set(c.now, key, tags[key])
		}
	}
	return successOut{true}, nil
}

func deleteTags(c *call, in *tagsIn) (any, *apiError) {
	logs, apiErr := c.tagsOfAll(in.Resources)
	if apiErr != nil {
		return nil, apiErr
	}
	for _, l := range logs {
		current := l.at(c.now)
		if in.Tags == nil {
			for _, key := range slices.Sorted(maps.Keys(current)) {
				l.remove(c.now, key)
			}
		}
		for _, t := range in.Tags {
			if t.Key == nil {
				return nil, newAPIError("MissingParameter", "The request must contain the parameter Tag.Key")
			}
			// If the request gives a value, the tag is deleted only if it has that value.
			if value, ok := current[*t.Key]; ok && (t.Value == nil || *t.Value == value) {
				l.remove(c.now, *t.Key)
			}
		}
	}
	return successOut{true}, nil
}

// tagsOfAll returns the tag log of each resource, or an error if any of them does not exist.
func (c *call) tagsOfAll(ids []string) ([]*tagLog, *apiError) {
	if len(ids) > 1000 {
		return nil, newAPIError("InvalidParameterValue", "Up to 1000 resources may be tagged at once")
	}
	var logs []*tagLog
	for _, id := range ids {
		l, apiErr := c.tagsOf(id)
		if apiErr != nil {
			return nil, apiErr
		}
		logs = append(logs, l)
	}
	return logs, nil
}

func (c *call) tagsOf(id string) (*tagLog, *apiError) {
	prefix, _, _ := strings.Cut(id, "-")
	switch prefix {
	case "i":
		i, apiErr := c.instance(id)
		if apiErr != nil {
			return nil, apiErr
		}
		return &i.tags, nil
	case "vol":
		v, apiErr := c.volume(id)
		if apiErr != nil {
			return nil, apiErr
		}
		return &v.tags, nil
	case "eni":
		n, apiErr := c.networkInterface(id)
		if apiErr != nil {
			return nil, apiErr
		}
		return &n.tags, nil
	case "sg":
		g, apiErr := c.group(id)
		if apiErr != nil {
			return nil, apiErr
		}
		return &g.tags, nil
	case "sgr":
		r, apiErr := c.rule(id)
		if apiErr != nil {
			return nil, apiErr
		}
		return &r.tags, nil
	case "sir":
		r, apiErr := c.spotRequest(id)
		if apiErr != nil {
			return nil, apiErr
		}
		return &r.tags, nil
	case "vpc":
		v, apiErr := c.vpc(id)
		if apiErr != nil {
			return nil, apiErr
		}
		return &v.tags, nil
	case "subnet":
		n, apiErr := c.subnet(id)
		if apiErr != nil {
			return nil, apiErr
		}
		return &n.tags, nil
	}
	return nil, newAPIError("InvalidID", "The ID '%s' is not valid", id)
}
