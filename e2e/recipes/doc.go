// Package recipes tests real software on pools: the examples for Hadoop, PostgreSQL, Kafka, Cassandra and Spark, the recipes for ACME and a
// deployment pipeline, and ordinary server setups.
//
// These are end-to-end tests, built on e2e/harness. e2e/doc.go says how to run them.
package recipes

//test:run booted
