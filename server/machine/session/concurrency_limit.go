package session

import "github.com/provisionr/provisionr/internal/api/share"

// perMachine limits one machine's concurrent calls of one kind. An agent makes them sequentially.
const perMachine = 2

// limitCalls limits concurrent calls of one kind, in total and per machine. An agent that is refused retries.
func limitCalls(kind string, total int) *share.Limit {
	return &share.Limit{Of: kind, Hint: "ask again", Total: total, Each: perMachine}
}
