"""The words that may precede a parenthesis in a query that writes nothing."""

from typing import Final

_KEYWORDS: Final = """
    all and any array as asymmetric between by case cast cube distinct else escape except exists explain
    fetch filter first for from group grouping having ilike in intersect is join lateral like limit
    materialized next not offset on operator or over rollup row select sets some symmetric then to union using
    values varying when where zone bernoulli system repeatable
"""
_FUNCTIONS: Final = """
    array_agg avg bit_and bit_or bit_xor bool_and bool_or corr count covar_pop covar_samp every max min mode
    percentile_cont percentile_disc stddev stddev_pop stddev_samp string_agg sum var_pop var_samp variance
    any_value cume_dist dense_rank first_value lag last_value lead nth_value ntile percent_rank rank
    row_number coalesce greatest least nullif num_nonnulls num_nulls
    abs acos asin atan atan2 cbrt ceil ceiling cos cot degrees div exp floor ln log log10 mod pi pow power
    radians random round sign sin sqrt tan trunc width_bucket
    ascii btrim char_length character_length chr concat concat_ws decode encode format initcap left length
    lower lpad ltrim md5 octet_length overlay position regexp_like regexp_match regexp_matches regexp_replace
    regexp_split_to_array repeat replace reverse right rpad rtrim sha224 sha256 sha384 sha512 split_part
    starts_with string_to_array strpos substr substring translate trim upper
    age clock_timestamp current_timestamp date date_bin date_part date_trunc extract make_date make_interval
    make_timestamp now statement_timestamp timezone to_char to_date to_number to_timestamp
    transaction_timestamp daterange int4range int8range numrange tsrange tstzrange isempty
    abbrev broadcast family host hostmask masklen netmask network set_masklen
    array_append array_cat array_length array_position array_remove array_to_string cardinality
    generate_series generate_subscripts unnest
    array_to_json json_agg json_array json_array_elements json_array_length json_build_array json_build_object
    json_each json_extract_path json_extract_path_text json_object json_object_agg json_typeof jsonb_agg
    jsonb_array_elements jsonb_array_elements_text jsonb_array_length jsonb_build_array jsonb_build_object
    jsonb_each jsonb_each_text jsonb_extract_path jsonb_extract_path_text jsonb_object_agg jsonb_object_keys
    jsonb_path_exists jsonb_path_query jsonb_set jsonb_strip_nulls jsonb_typeof row_to_json to_json to_jsonb
    phraseto_tsquery plainto_tsquery setweight to_tsquery to_tsvector ts_headline ts_rank ts_rank_cd
    websearch_to_tsquery similarity word_similarity unaccent
    current_database current_schema current_setting gen_random_uuid pg_backend_pid pg_is_in_recovery pg_sleep
    pg_table_is_visible pg_typeof set_config to_regtype txid_current_if_assigned version
"""

READ_ONLY_NAMES: Final = frozenset((_KEYWORDS + _FUNCTIONS).split())
