-- Replaces `load` and `loadstring`.
--
-- Lua's parser runs no hook, and needs quadratic time for some texts. It therefore gets its text in short pieces, with a
-- clock check before each.

local native, outside = ...

local pcall, type, load, loadstring = outside.pcall, outside.type, outside.load, outside.loadstring
local byte, find, sub = outside.string.byte, outside.string.find, outside.string.sub
local check_time, show = native.check_time, native.show

local PIECE = 1024

-- The lexer counts the `=` signs of a long bracket in 32 bits, which a longer chunk could overflow.
local CHUNK_MAX = 2 ^ 29

-- The parser cuts a name at its first zero byte, and does not protect the new string from the garbage collector. A name
-- without a zero byte is protected as the argument of `load`.
local function cut(name)
  local zero = type(name) == "string" and find(name, "\0", 1, true)
  return zero and sub(name, 1, zero - 1) or name
end

local function compile(read, name)
  local text, at, len, is_first, refusal = "", 1, 0, true, nil
  local function read_piece()
    check_time()
    if refusal then return nil end
    if at > #text then
      local given, was_first = read(), is_first
      is_first = false
      if type(given) ~= "string" then return given end
      text, at, len = given, 1, len + #given
      -- Compiled chunks can break the interpreter.
      if was_first and byte(text) == 27 then refusal = "compiled chunks cannot be loaded" end
      if len > CHUNK_MAX then refusal = "chunk is too long" end
      if refusal then return nil end
    end
    at = at + PIECE
    return sub(text, at - PIECE, at - 1)
  end
  -- `pcall` keeps the script's error handler from the errors of `read`.
  local is_ok, loaded, err = pcall(load, read_piece, cut(name))
  if not is_ok then loaded, err = nil, loaded end
  if not loaded then err = show(err) end
  if refusal then return nil, refusal end
  if loaded then return loaded end
  return nil, err
end

local function is_text(value)
  return type(value) == "string" or type(value) == "number"
end

-- In these functions, the original reports arguments of a wrong type.
function outside.load(read, name)
  if type(read) ~= "function" or name ~= nil and not is_text(name) then return load(read, name) end
  return compile(read, name or "=(load)")
end

function outside.loadstring(text, name)
  if not is_text(text) or name ~= nil and not is_text(name) then return loadstring(text, name) end
  local rest = text
  return compile(function()
    local all = rest
    rest = nil
    return all
  end, name or text)
end
