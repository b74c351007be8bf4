/* The trailer that protects a page of the index (docs/internals/formats.md, "Page checksums"). */
#pragma once
#include <stdbool.h>
#include <stdint.h>

enum { PAGE_BYTES = 4096, TRAILER_BYTES = 40 };
/* What page_verify returns, apart from the offset of a byte that it has corrected. */
enum { PAGE_INTACT = -1, PAGE_DAMAGED = -2 };

/* Writes the trailer. A `number` of 0, here and below, means that the page's number is not known. */
void page_stamp(uint8_t *page, uint32_t number);

/* Corrects one flipped bit. */
int page_verify(uint8_t *page, uint32_t number);

uint32_t page_number(const uint8_t *page);
bool page_has_magic(const uint8_t *page);

/* Whether the trailer adds nothing to SQLite's checksum of a WAL frame, as holds for zeros and for each stamp. */
bool page_is_neutral(const uint8_t *page);
