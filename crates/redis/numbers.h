/* Included by `lua.h` as part of `LUA_USER_H`. It converts whole numbers to text and back without
 * `sprintf` and `strtod`, which take ten times as long. Scripts do that with every id and time. */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

/* Lua writes numbers with 14 digits, so larger ones get an exponent. */
#define LUA_WHOLE_MAX 1e14

/* A float holds each number of so many digits exactly. */
#define EXACT_DIGIT_COUNT 15

/* Returns whether a number is whole and below `max`, which is at most 1e18. Minus zero is not. */
static inline int is_whole_below(double number, double max) {
    if (!(fabs(number) < max)) return 0;
    return number == 0 ? !signbit(number) : (double)(long long)number == number;
}

/* Writes a number and a zero byte, and returns the length without that. */
static inline size_t write_whole(char *text, long long number) {
    char digits[20];
    size_t start = sizeof digits;
    unsigned long long rest = (unsigned long long)llabs(number);
    do digits[--start] = (char)('0' + rest % 10);
    while ((rest /= 10) > 0);
    if (number < 0) digits[--start] = '-';

    size_t len = sizeof digits - start;
    for (size_t index = 0; index < len; index++) text[index] = digits[start + index];
    text[len] = '\0';
    return len;
}

static inline void number_to_text(char *text, double number) {
    if (is_whole_below(number, LUA_WHOLE_MAX)) {
        write_whole(text, (long long)number);
    } else {
        sprintf(text, LUA_NUMBER_FMT, number);
    }
}

/* Does what `strtod` does. */
static inline double text_to_number(const char *text, char **end) {
    long long number = 0;
    size_t len = 0;
    while (len < EXACT_DIGIT_COUNT && text[len] >= '0' && text[len] <= '9') {
        number = 10 * number + (text[len++] - '0');
    }
    if (text[len] != '\0') return strtod(text, end);
    *end = (char *)text + len;
    return (double)number;
}

#undef lua_number2str
#define lua_number2str(text, number) number_to_text(text, number)
#undef lua_str2number
#define lua_str2number(text, end) text_to_number(text, end)
