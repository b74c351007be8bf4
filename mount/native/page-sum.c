#include "page-sum.h"

#include <string.h>

enum { MAGIC_AT = PAGE_BYTES - TRAILER_BYTES, NUMBER_AT = MAGIC_AT + 4, SUM_AT = NUMBER_AT + 4, BALANCE_AT = PAGE_BYTES - 8 };
static const char MAGIC[4] = "DFSP";

/* --- XXH64 with seed 0, for SUM_AT bytes: a multiple of its stripe of 32 ---- */

static const uint64_t P1 = 0x9e3779b185ebca87u, P2 = 0xc2b2ae3d27d4eb4fu, P3 = 0x165667b19e3779f9u, P4 = 0x85ebca77c2b2ae63u;

static uint64_t rotate(uint64_t x, int bits) { return x << bits | x >> (64 - bits); }
static uint64_t mix(uint64_t lane, uint64_t word) { return rotate(lane + word * P2, 31) * P1; }

static uint64_t word_at(const uint8_t *bytes) {
  uint64_t word;
  memcpy(&word, bytes, sizeof word);
  return word;
}

static uint64_t hash_of(const uint8_t *page) {
  uint64_t a = P1 + P2, b = P2, c = 0, d = -P1;
  for (const uint8_t *at = page; at < page + SUM_AT; at += 32) {
    a = mix(a, word_at(at));
    b = mix(b, word_at(at + 8));
    c = mix(c, word_at(at + 16));
    d = mix(d, word_at(at + 24));
  }
  const uint64_t lanes[] = {a, b, c, d};
  uint64_t hash = rotate(a, 1) + rotate(b, 7) + rotate(c, 12) + rotate(d, 18);
  for (int i = 0; i < 4; i++) hash = (hash ^ mix(0, lanes[i])) * P1 + P4;
  hash += SUM_AT;
  hash = (hash ^ hash >> 33) * P2;
  hash = (hash ^ hash >> 29) * P3;
  return hash ^ hash >> 32;
}

/* --- the trailer ------------------------------------------------------------ */

typedef struct {
  uint32_t first, second;
} pair;

/* SQLite's checksum for WAL frames (fileformat2.html, 4.2), from the state zero. It is linear. */
static pair frame_sum(const uint8_t *from, const uint8_t *to) {
  pair sum = {0, 0}, words;
  for (; from < to; from += sizeof words) {
    memcpy(&words, from, sizeof words);
    sum.first += words.first + sum.second;
    sum.second += words.second + sum.first;
  }
  return sum;
}

/* Writes the trailer that the page must have, given its first SUM_AT bytes. */
static void make_trailer(const uint8_t *page, uint8_t trailer[TRAILER_BYTES]) {
  const uint64_t hash = hash_of(page);
  memset(trailer, 0, TRAILER_BYTES);
  memcpy(trailer, page + MAGIC_AT, SUM_AT - MAGIC_AT);
  memcpy(trailer + SUM_AT - MAGIC_AT, &hash, sizeof hash);
  const pair sum = frame_sum(trailer, trailer + BALANCE_AT - MAGIC_AT);
  const pair balance = {-sum.first - sum.second, -sum.second};
  memcpy(trailer + BALANCE_AT - MAGIC_AT, &balance, sizeof balance);
}

void page_stamp(uint8_t *page, uint32_t number) {
  uint8_t trailer[TRAILER_BYTES];
  memcpy(page + MAGIC_AT, MAGIC, sizeof MAGIC);
  memcpy(page + NUMBER_AT, &number, sizeof number);
  make_trailer(page, trailer);
  memcpy(page + MAGIC_AT, trailer, TRAILER_BYTES);
}

uint32_t page_number(const uint8_t *page) {
  uint32_t number;
  memcpy(&number, page + NUMBER_AT, sizeof number);
  return number;
}

bool page_has_magic(const uint8_t *page) { return memcmp(page + MAGIC_AT, MAGIC, sizeof MAGIC) == 0; }

bool page_is_neutral(const uint8_t *page) {
  const pair sum = frame_sum(page + MAGIC_AT, page + PAGE_BYTES);
  return sum.first == 0 && sum.second == 0;
}

static bool fits(const uint8_t *page) {
  uint8_t trailer[TRAILER_BYTES];
  make_trailer(page, trailer);
  return memcmp(trailer, page + MAGIC_AT, TRAILER_BYTES) == 0;
}

/* Tries each bit, which takes about 15 ms. Returns the offset of the corrected byte. */
static int correct(uint8_t *page) {
  /* If the magic is wrong, the flip must be there. So a zeroed page fails at once. */
  const int from = page_has_magic(page) ? 0 : MAGIC_AT, to = from == 0 ? PAGE_BYTES : NUMBER_AT;
  for (int bit = from * 8; bit < to * 8; bit++) {
    page[bit / 8] ^= 1 << bit % 8;
    if (fits(page)) return bit / 8;
    page[bit / 8] ^= 1 << bit % 8;
  }
  return PAGE_DAMAGED;
}

int page_verify(uint8_t *page, uint32_t number) {
  const int result = fits(page) ? PAGE_INTACT : correct(page);
  const uint32_t stamped = page_number(page);
  return number == 0 || stamped == 0 || number == stamped ? result : PAGE_DAMAGED;
}
