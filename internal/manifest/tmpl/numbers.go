package tmpl

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
)

// Templates do not use sprig's arithmetic functions, because those treat non-numbers as 0 and overflow silently.

var (
	errRange = errors.New("the result is out of range")
	errZero  = errors.New("division by zero")
)

func asInt(value any) (int, error) {
	text, _ := asText(value)
	n, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil {
		return 0, fmt.Errorf("%s is not a whole number", describe(value))
	}
	return n, nil
}

func asFloat(value any) (float64, error) {
	text, _ := asText(value)
	f, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	if err != nil || math.IsInf(f, 0) || math.IsNaN(f) {
		return 0, fmt.Errorf("%s is not a number", describe(value))
	}
	return f, nil
}

// integerFunc returns a template function that applies an integer operation to its arguments from left to right, and fails on overflow.
func integerFunc(operation func(z, x, y *big.Int) *big.Int) func(int, int, ...int) (int, error) {
	return func(first, second int, more ...int) (int, error) {
		z := big.NewInt(int64(first))
		for _, n := range append([]int{second}, more...) {
			if !operation(z, z, big.NewInt(int64(n))).IsInt64() {
				return 0, errRange
			}
		}
		return int(z.Int64()), nil
	}
}

// divisionFunc is like integerFunc, for an operation whose second operand must not be 0.
func divisionFunc(operation func(z, x, y *big.Int) *big.Int) func(int, int) (int, error) {
	return func(a, b int) (int, error) {
		if b == 0 {
			return 0, errZero
		}
		return integerFunc(operation)(a, b)
	}
}

// decimalFunc returns a template function that applies an operation to exact decimal values, so that 0.29 times 100 is 29.
func decimalFunc(operation func(z, x, y *big.Rat) *big.Rat) func(float64, float64) (decimal, error) {
	exact := func(f float64) *big.Rat {
		r, _ := new(big.Rat).SetString(decimal(f).String())
		return r
	}
	return func(a, b float64) (decimal, error) {
		f, _ := operation(new(big.Rat), exact(a), exact(b)).Float64()
		if math.IsInf(f, 0) {
			return 0, errRange
		}
		return decimal(f), nil
	}
}

func roundingFunc(round func(float64) float64) func(float64) (int, error) {
	return func(f float64) (int, error) {
		if math.Abs(f) >= 1<<53 { // Beyond this, a float64 has lost digits.
			return 0, errRange
		}
		return int(round(f)), nil
	}
}
