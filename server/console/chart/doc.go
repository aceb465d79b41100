// Package chart computes the shapes that the console's templates draw as SVG. It works on API responses that the caller passes in, and
// makes no calls itself.
package chart
