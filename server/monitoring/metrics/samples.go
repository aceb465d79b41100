package metrics

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// collector computes samples at each scrape.
type collector func(samples)

func (c collector) Describe(chan<- *prometheus.Desc)     {}
func (c collector) Collect(out chan<- prometheus.Metric) { c(out) }

// samples receives the samples of one scrape.
type samples chan<- prometheus.Metric

// add adds a sample of provisionr_NAME, which is a counter if the name ends in _total. Labels alternate names and values.
func (s samples) add(name, help string, value float64, labels ...string) {
	kind, pairs := prometheus.GaugeValue, prometheus.Labels{}
	if strings.HasSuffix(name, "_total") {
		kind = prometheus.CounterValue
	}
	for i := 0; i < len(labels); i += 2 {
		pairs[labels[i]] = strings.ToValidUTF8(labels[i+1], "?")
	}
	s <- prometheus.MustNewConstMetric(prometheus.NewDesc("provisionr_"+name, help, nil, pairs), kind, value)
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
