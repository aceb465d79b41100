// Package tracing exports OpenTelemetry traces that follow a change from the API call to the machines.
//
// A change outlives its request, and another server may carry it out. The trace context therefore travels in the log, as
// Caller.trace_parent, and is stored with the pool's revision. The leader continues the trace from there. Agents export nothing:
// their spans are derived from the times in the machine's record.
//
// Spans hold names, numbers and the kinds of errors, never request contents or error messages. Export is asynchronous, and
// spans are dropped when its queue is full.
package tracing
