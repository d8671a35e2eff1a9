-- Prepares the environment of scripts, once for each interpreter.
--
-- Scripts of all clients share interpreters, so a script must not leave anything behind. Lua 5.1 has no read-only
-- tables. Scripts therefore get empty tables that read from the real ones and refuse writes.
--
-- `tables.lua` and `chunks.lua` have run before, and have replaced the unsafe functions in `outside`.

-- `outside` has the global variables of Lua, and `libraries` the tables that scripts get besides.
local native, outside, libraries = ...

local error, getmetatable, next, pairs = outside.error, outside.getmetatable, outside.next, outside.pairs
local rawget, rawset, setmetatable, type = outside.rawget, outside.rawset, outside.setmetatable, outside.type
local raw_pcall, raw_xpcall, collectgarbage = outside.pcall, outside.xpcall, outside.collectgarbage
local create, resume = outside.coroutine.create, outside.coroutine.resume
local check_error, check_time, show, switch = native.check_error, native.check_time, native.show, native.switch

local READ_ONLY = "Attempt to modify a readonly table"

local function refuse()
  error(READ_ONLY, 2)
end

-- Scripts get this table instead of a metatable.
local metatable = setmetatable({}, { __newindex = refuse, __metatable = false })

-- Read-only tables, and what they read from.
local contents = {}

local function protect(content)
  local proxy = {}
  contents[proxy] = content
  return setmetatable(proxy, { __index = content, __newindex = refuse, __metatable = metatable })
end

local globals = setmetatable({}, {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. outside.tostring(name) .. "'", 2)
  end,
})
local environment = protect(globals)

for _, name in pairs {
  "_VERSION", "assert", "error", "gcinfo", "getmetatable", "ipairs", "load", "loadstring", "rawequal", "select",
  "tonumber", "tostring", "type", "unpack",
} do
  globals[name] = outside[name]
end

local function next_of(of, key)
  return next(contents[of] or of, key)
end
globals.next = next_of

-- The loop over a read-only table must not get the real one as its state.
function globals.pairs(of)
  if contents[of] then return next_of, of, nil end
  return pairs(of)
end

-- Errors of functions in Rust are objects. Scripts get a text or a table instead. `show` aborts a script that lacks
-- memory, so each function that catches errors must call it.
local function caught(is_ok, ...)
  if is_ok then return true, ... end
  return false, show(...)
end

-- As in Redis, `pcall` returns the text of an error that is a table.
local function text_caught(is_ok, ...)
  if is_ok then return true, ... end
  local _, err = caught(false, ...)
  if type(err) == "table" and (type(err.err) == "string" or type(err.err) == "number") then err = err.err end
  return false, err
end

function globals.pcall(...)
  return text_caught(raw_pcall(...))
end

-- The handler runs after the stack is unwound. The time limit raises its error in a hook, and a handler that Lua calls
-- for this error would run without hooks, possibly for ever.
local function handled(handler, is_ok, ...)
  if is_ok then return true, ... end
  -- Lua calls no handler for a lack of memory.
  check_error(...)
  local has_handled, result = raw_pcall(handler, ...)
  if has_handled then return false, result end
  check_error(result)
  return false, "error in error handling"
end

local function shown(err)
  return (show(err))
end

function globals.xpcall(run, handler)
  return handled(handler, raw_xpcall(run, shown))
end

function globals.rawget(of, name)
  return rawget(contents[of] or of, name)
end

function globals.rawset(of, name, value)
  if contents[of] or of == metatable then error(READ_ONLY, 0) end
  return rawset(of, name, value)
end

function globals.setmetatable(of, meta)
  if contents[of] or of == metatable then error(READ_ONLY, 0) end
  return setmetatable(of, meta)
end

-- Scripts cannot stop the garbage collector.
function globals.collectgarbage(option, value)
  if option == nil or option == "collect" or option == "count" or option == "step" then
    return collectgarbage(option, value)
  end
  return 0
end

local coroutine = {}
for name, value in pairs(outside.coroutine) do coroutine[name] = value end

-- Each coroutine counts its own instructions. Without these checks, many short ones would run for ever.
local function resumed(...)
  switch()
  return caught(...)
end

function coroutine.resume(...)
  switch()
  return resumed(resume(...))
end

function coroutine.create(run)
  check_time()
  return create(run)
end

-- The original `wrap` changes the text of an error, which would hide a lack of memory.
local function unwrapped(is_ok, ...)
  switch()
  if is_ok then return ... end
  check_error(...)
  -- Level 2 is the tail call that led here.
  error((...), 3)
end

function coroutine.wrap(run)
  local thread = create(run)
  return function(...)
    switch()
    return unwrapped(resume(thread, ...))
  end
end

-- The iterator keeps the text in Lua, where it counts as memory of the script. `weight` counts for the parsed pattern.
local gmatch = outside.string.gmatch
function outside.string.gmatch(text, pattern)
  local step, weight = gmatch(text, pattern)
  return function() return step(text, weight) end
end
-- Lua 5.1 keeps its own matcher under this older name.
outside.string.gfind = outside.string.gmatch

libraries.coroutine = coroutine
for _, name in pairs { "math", "string", "table" } do libraries[name] = outside[name] end
for name, library in pairs(libraries) do globals[name] = protect(library) end
-- Valkey's name for the same library.
globals.server = globals.redis
globals._G = environment
getmetatable("").__metatable = protect { __index = globals.string }

-- The tables that must stay empty.
local empty = { metatable }
for proxy in pairs(contents) do empty[#empty + 1] = proxy end

-- Returns whether no script has left anything behind, for example by `table.insert(math, 1)`.
local function is_clean()
  for at = 1, #empty do
    if next(empty[at]) ~= nil then return false end
  end
  return true
end

-- Runs a script. Returns whether it succeeded, and its result or error.
local explain, redis = native.explain, libraries.redis
local function enter(script, keys, arguments, call, pcall)
  globals.KEYS, globals.ARGV, redis.call, redis.pcall = keys, arguments, call, pcall
  local is_ok, result = raw_xpcall(script, explain)
  return is_ok, result
end

return environment, enter, is_clean
