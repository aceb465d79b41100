// Package chart computes the shapes that the console's templates draw. It is given what the API has answered, and calls nothing.
package chart
