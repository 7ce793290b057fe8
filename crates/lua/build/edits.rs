//! Patches applied to Lua 5.1.5: memory safety fixes, read-only tables, and uncatchable script termination.
//!
//! Each patch contains the text that it replaces, and the build fails if that text is missing.

/// A search-and-replace patch to one Lua source file.
pub(crate) struct Patch {
    pub file: &'static str,
    /// The text to replace. It must occur exactly `occurrences` times in the file.
    pub old: &'static str,
    pub occurrences: usize,
    pub new: &'static str,
}

const fn patch(file: &'static str, old: &'static str, new: &'static str) -> Patch {
    Patch { file, old, occurrences: 1, new }
}

pub(crate) const PATCHES: &[Patch] = &[
    // CVE-2025-49844: nothing referenced the chunk name string during parsing, so the garbage collector could
    // free it. Anchor it on the stack.
    patch(
        "lparser.c",
        "  luaX_setinput(L, &lexstate, z, luaS_new(L, name));\n",
        "  TString *chunkname = luaS_new(L, name);\n  \
           setsvalue2s(L, L->top, chunkname);\n  \
           incr_top(L);\n  \
           luaX_setinput(L, &lexstate, z, chunkname);\n",
    ),
    patch(
        "lparser.c",
        "  lua_assert(lexstate.fs == NULL);\n",
        "  lua_assert(lexstate.fs == NULL);\n  L->top--;  /* chunkname */\n",
    ),
    // CVE-2025-46817: the element count overflowed, so more values were pushed than the stack could hold.
    patch(
        "lbaselib.c",
        "  n = e - i + 1;  /* number of elements */\n",
        "  n = ((double)e - (double)i >= LUAI_MAXCSTACK) ? 0 : e - i + 1;\n",
    ),
    // CVE-2025-46819: the count of `=` signs in a long bracket overflowed, causing a read before the start of
    // the buffer.
    patch(
        "llex.c",
        "    save_and_next(ls);\n    count++;\n",
        "    save_and_next(ls);\n    \
             if (++count > MAX_INT / 4) luaX_lexerror(ls, \"long bracket too long\", TK_EOS);\n",
    ),
    // Lua does not verify precompiled bytecode, so disable it: every chunk is parsed as source text, and
    // bytecode fails to parse.
    patch(
        "ldo.c",
        "  int c = luaZ_lookahead(p->z);\n  luaC_checkGC(L);\n  \
           tf = ((c == LUA_SIGNATURE[0]) ? luaU_undump : luaY_parser)(L, p->z,\n",
        "  luaC_checkGC(L);\n  tf = luaY_parser(L, p->z,\n",
    ),
    // Limit the recursion depth of pattern matching, because a pattern with thousands of items could overflow
    // the C stack. Also call the count hook, so that a slow match can be interrupted like a loop.
    patch(
        "lstrlib.c",
        "  int level;  /* total",
        "  int depth;\n  unsigned int steps;\n  int level;  /* total",
    ),
    Patch {
        file: "lstrlib.c",
        old: "ms.L = L;\n",
        occurrences: 3,
        new: "ms.L = L;\n  ms.depth = 0;\n  ms.steps = 0;\n",
    },
    patch(
        "lstrlib.c",
        "static const char *match (MatchState *ms, const char *s, const char *p) {\n",
        "static const char *match_here (MatchState *ms, const char *s, const char *p);\n\n\
         static const char *match (MatchState *ms, const char *s, const char *p) {\n  \
           const char *end;\n  \
           if (++ms->depth > 5000) luaL_error(ms->L, \"pattern too complex\");\n  \
           if ((++ms->steps & 0xFFFF) == 0 && lua_gethook(ms->L)) {\n    \
             lua_Debug ar;\n    \
             ar.event = LUA_HOOKCOUNT;\n    \
             lua_gethook(ms->L)(ms->L, &ar);\n  \
           }\n  \
           end = match_here(ms, s, p);\n  \
           ms->depth--;\n  \
           return end;\n\
         }\n\n\
         static const char *match_here (MatchState *ms, const char *s, const char *p) {\n",
    ),
    // Lua hashes only some bytes of a long string, which makes collisions easy to produce. Use MurmurHash3
    // (Austin Appleby, public domain) as Valkey does, so that `pairs` returns keys in the same order.
    patch(
        "lstring.c",
        "TString *luaS_newlstr (lua_State *L, const char *str, size_t l) {\n",
        "#define rotated(x, bits) (((x) << (bits)) | ((x) >> (32 - (bits))))\n\n\
         static unsigned int hash_of (const char *str, size_t l) {\n  \
           unsigned int h = (unsigned int)l, part;\n  \
           size_t at;\n  \
           for (at = 0; at + 4 <= l; at += 4) {\n    \
             memcpy(&part, str + at, 4);\n    \
             h ^= rotated(part * 0xcc9e2d51u, 15) * 0x1b873593u;\n    \
             h = rotated(h, 13) * 5 + 0xe6546b64u;\n  \
           }\n  \
           part = 0;\n  \
           memcpy(&part, str + at, l - at);\n  \
           h ^= rotated(part * 0xcc9e2d51u, 15) * 0x1b873593u;\n  \
           h ^= (unsigned int)l;\n  \
           h = (h ^ (h >> 16)) * 0x85ebca6bu;\n  \
           h = (h ^ (h >> 13)) * 0xc2b2ae35u;\n  \
           return h ^ (h >> 16);\n\
         }\n\n\
         TString *luaS_newlstr (lua_State *L, const char *str, size_t l) {\n",
    ),
    patch(
        "lstring.c",
        "  unsigned int h = cast(unsigned int, l);  /* seed */\n  \
           size_t step = (l>>5)+1;  /* if string is too long, don't hash all its chars */\n  \
           size_t l1;\n  \
           for (l1=l; l1>=step; l1-=step)  /* compute hash */\n    \
             h = h ^ ((h<<5)+(h>>2)+cast(unsigned char, str[l1-1]));\n",
        "  unsigned int h = hash_of(str, l);\n",
    ),
    // Make `string.rep` return immediately for an empty string.
    patch(
        "lstrlib.c",
        "  while (n-- > 0)\n    luaL_addlstring(&b, s, l);\n",
        "  if (l == 0) n = 0;\n  while (n-- > 0)\n    luaL_addlstring(&b, s, l);\n",
    ),
    // Add read-only tables, enforced on every write path.
    patch("lobject.h", "  lu_byte lsizenode;", "  lu_byte readonly;\n  lu_byte lsizenode;"),
    patch("ltable.c", "  t->flags = cast_byte(~0);\n", "  t->flags = cast_byte(~0);\n  t->readonly = 0;\n"),
    patch(
        "lvm.c",
        "      TValue *oldval = luaH_set(L, h, key); /* do a primitive set */\n",
        "      TValue *oldval;\n      \
               if (h->readonly) luaG_runerror(L, \"Attempt to modify a readonly table\");\n      \
               oldval = luaH_set(L, h, key);\n",
    ),
    patch(
        "lapi.c",
        "  setobj2t(L, luaH_set(L, hvalue(t), L->top-2), L->top-1);\n",
        "  if (hvalue(t)->readonly) luaG_runerror(L, \"Attempt to modify a readonly table\");\n  \
           setobj2t(L, luaH_set(L, hvalue(t), L->top-2), L->top-1);\n",
    ),
    patch(
        "lapi.c",
        "  setobj2t(L, luaH_setnum(L, hvalue(o), n), L->top-1);\n",
        "  if (hvalue(o)->readonly) luaG_runerror(L, \"Attempt to modify a readonly table\");\n  \
           setobj2t(L, luaH_setnum(L, hvalue(o), n), L->top-1);\n",
    ),
    patch(
        "lapi.c",
        "      hvalue(obj)->metatable = mt;\n",
        "      if (hvalue(obj)->readonly) luaG_runerror(L, \"Attempt to modify a readonly table\");\n      \
               hvalue(obj)->metatable = mt;\n",
    ),
    patch(
        "lua.h",
        "LUA_API int   (lua_error) (lua_State *L);\n",
        "LUA_API int   (lua_error) (lua_State *L);\n\
         LUA_API void  (lua_setreadonly) (lua_State *L, int idx, int readonly);\n\
         LUA_API int   (lua_isreadonly) (lua_State *L, int idx);\n\
         LUA_API void  (lua_setended) (lua_State *L, int ended);\n\
         LUA_API int   (lua_isended) (lua_State *L);\n",
    ),
    patch(
        "lapi.c",
        "LUA_API int lua_error (lua_State *L) {\n",
        "LUA_API void lua_setreadonly (lua_State *L, int idx, int readonly) {\n  \
           hvalue(index2adr(L, idx))->readonly = cast_byte(readonly);\n\
         }\n\n\
         LUA_API int lua_isreadonly (lua_State *L, int idx) {\n  \
           return hvalue(index2adr(L, idx))->readonly;\n\
         }\n\n\
         LUA_API void lua_setended (lua_State *L, int ended) {\n  \
           G(L)->ended = cast_byte(ended);\n\
         }\n\n\
         LUA_API int lua_isended (lua_State *L) {\n  \
           return G(L)->ended;\n\
         }\n\n\
         LUA_API int lua_error (lua_State *L) {\n",
    ),
    // A script that is being terminated cannot catch the termination error.
    patch("lstate.h", "  lu_byte gcstate;", "  lu_byte ended;\n  lu_byte gcstate;"),
    patch("lstate.c", "  g->gcpause = LUAI_GCPAUSE;\n", "  g->ended = 0;\n  g->gcpause = LUAI_GCPAUSE;\n"),
    patch(
        "lbaselib.c",
        "  status = lua_pcall(L, 0, LUA_MULTRET, 1);\n",
        "  status = lua_pcall(L, 0, LUA_MULTRET, 1);\n  if (status != 0 && lua_isended(L)) lua_error(L);\n",
    ),
    patch(
        "lbaselib.c",
        "  r = auxresume(L, co, lua_gettop(L) - 1);\n  if (r < 0) {\n",
        "  r = auxresume(L, co, lua_gettop(L) - 1);\n  if (r < 0) {\n    if (lua_isended(L)) lua_error(L);\n",
    ),
    // Server errors are tables with the message in `err`. For backward compatibility, `pcall` returns just
    // the message.
    patch(
        "lbaselib.c",
        "  status = lua_pcall(L, lua_gettop(L) - 1, LUA_MULTRET, 0);\n",
        "  status = lua_pcall(L, lua_gettop(L) - 1, LUA_MULTRET, 0);\n  \
           if (status != 0) {\n    \
             if (lua_isended(L)) lua_error(L);\n    \
             if (lua_istable(L, -1)) {\n      \
               lua_getfield(L, -1, \"err\");\n      \
               if (lua_isstring(L, -1)) lua_remove(L, -2);\n      \
               else lua_pop(L, 1);\n    \
             }\n  \
           }\n",
    ),
];
